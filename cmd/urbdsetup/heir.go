package main

import (
	"errors"
	"time"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/netlink"
)

// This file has events2 --poll go on with the next daemon. Its reader, drbd-reactor, stops
// services when the stream ends at a bad moment, or shows a Primary that has not yet met its peers.

const (
	heirPatience = time.Minute           // for a daemon
	backPatience = 5 * time.Second       // for its roles and quorum
	heirPause    = 50 * time.Millisecond // nothing tells that a port was bound
)

// awaitHeir loads the state of the next daemon, once that is back where old was or has had its time.
func (e *events) awaitHeir(old model) error {
	end := time.Now().Add(heirPatience)
	for {
		err := e.redial()
		if err == nil {
			err = e.awaitBack(old)
		}
		switch {
		case e.quit.Load():
			return errQuit
		case !errors.Is(err, netlink.ErrGone) && !errors.Is(err, netlink.ErrNoDaemon):
			return err
		case time.Now().After(end):
			return netlink.ErrGone
		}
		time.Sleep(heirPause)
	}
}

func (e *events) redial() error {
	client, err := netlink.Dial()
	if err != nil {
		return err
	}
	e.unwatch()
	e.unwatch = func() {}
	e.mu.Lock()
	_ = e.client.Close()
	e.client, e.tool.client = client, client
	e.mu.Unlock()
	return e.subscribe(e.rcvbuf)
}

func (e *events) awaitBack(old model) error {
	for end := time.Now().Add(backPatience); !e.quit.Load(); time.Sleep(heirPause) {
		if _, err := e.reload(); err != nil {
			return err
		}
		if e.model.backAt(old) || time.Now().After(end) {
			break
		}
	}
	e.unwatch = e.client.Watch()
	return nil
}

// backAt tells whether all resources, roles, disks and quorum of old are there.
func (m *model) backAt(old model) bool {
	for _, was := range old.resources {
		r := m.find(was.Name)
		if r == nil || r.Info.Role != was.Info.Role {
			return false
		}
		for i := range was.Devices {
			had, d := &was.Devices[i].Info, r.Device(was.Devices[i].Volume)
			if d == nil || had.HasQuorum && !d.Info.HasQuorum || had.DiskState != genl.Diskless && d.Info.DiskState == genl.Diskless {
				return false
			}
		}
	}
	return true
}
