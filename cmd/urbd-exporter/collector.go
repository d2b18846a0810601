package main

import (
	"errors"
	"fmt"
	"io"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/netlink"
	"github.com/urbd/urbd/internal/cli/build"
)

// collector queries the daemon for each scrape.
type collector struct{ log io.Writer }

func (*collector) Describe(to chan<- *prometheus.Desc) {
	for _, m := range all {
		to <- m.desc
	}
}

// Collect sends the daemon's metrics. Without a daemon it sends only urbd_up.
func (c *collector) Collect(to chan<- prometheus.Metric) {
	err := sender(to).daemon()
	sender(to).flag(up, err == nil)
	if err != nil && !errors.Is(err, netlink.ErrNoDaemon) {
		fmt.Fprintln(c.log, "urbd-exporter: ask the daemon:", err)
	}
}

func (s sender) daemon() error {
	t, err := client.Examine("")
	if err != nil {
		return err
	}
	daemon, err := netlink.Dial()
	if err != nil {
		return err
	}
	defer daemon.Close()
	s.put(versions, 1, build.Module().String(), build.Utils.String())
	s.put(resources, float64(len(t.Resources)))
	for i := range t.Resources {
		s.resource(&t.Resources[i])
	}
	return daemon.Dump(genl.NewMessage(genl.CmdGetLatencies, genl.NoMinor, 0), s.latency)
}

// latency takes a message of CmdGetLatencies.
func (s sender) latency(m *genl.Message) error {
	id, err := m.Context()
	if err != nil {
		return err
	}
	var requests genl.DeviceLatency
	if there, err := m.Get(&requests); err != nil {
		return err
	} else if there {
		about := []string{id.ResourceName, text(id.Volume), text(m.Minor)}
		s.times(requestTimes, requests.Reads[:], append(about, "read")...)
		s.times(requestTimes, requests.Writes[:], append(about, "write")...)
		s.times(requestTimes, requests.Flushes[:], append(about, "flush")...)
	}
	var peer genl.PeerDeviceLatency
	if there, err := m.Get(&peer); err != nil {
		return err
	} else if there {
		s.times(ackTimes, peer.Acks[:], id.ResourceName, id.ConnName, text(id.PeerNodeID), text(id.Volume))
	}
	return nil
}

func text(n uint32) string { return strconv.FormatUint(uint64(n), 10) }
