// Package views is the daemon's side of frozen views: the socket, and the memory of what has changed since a view.
//
// The daemon does little for a view, so that a view cannot harm a volume. It sends the owner each block before its first
// overwrite. The owner keeps the scratch file, reads the disks itself, and serves whoever wants the data (internal/view).
package views

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/unixsock"
	"github.com/urbd/urbd/internal/view/protocol"
	"github.com/urbd/urbd/replication/engine"
	"github.com/urbd/urbd/replication/engine/grains"
)

// Opened is a view that is ready for its owner. The slices are in the order of Answer.Volumes.
type Opened struct {
	View    *engine.View
	Dead    <-chan struct{} // It is that of the view's engine.
	Answer  protocol.Answer
	Disks   []*os.File
	Changes []*grains.Set
	Ended   func(why error) // It is told why the view has failed, or nil.
}

// Close ends the view.
func (o *Opened) Close() error {
	o.closeDisks()
	return o.View.Close()
}

func (o *Opened) closeDisks() {
	for _, f := range o.Disks {
		_ = f.Close() // It was only opened for reading.
	}
	o.Disks = nil
}

// Daemon is what the socket asks of the daemon.
type Daemon struct {
	Open func(protocol.Request) (*Opened, error)
	Mend func(resource string, unreadable protocol.Place) error
}

// Listen serves views in a run directory until the result is closed. Views that are open then end with their engines.
func Listen(runDir string, daemon Daemon) (*net.UnixListener, error) {
	path := filepath.Join(runDir, protocol.Socket)
	_ = os.Remove(path) // If that fails, the next line says so.
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(path, 0o600); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	go unixsock.AcceptAll(l, func(c *net.UnixConn) {
		if who := unixsock.Peer(c); who != nil && who.Uid == 0 {
			go serve(c, daemon)
		} else {
			_ = c.Close()
		}
	})
	return l, nil
}

// serve is the life of one connection. It has nobody to tell if that connection fails, because only the owner cares.
func serve(c *net.UnixConn, daemon Daemon) {
	defer c.Close()
	in := bufio.NewReader(c)
	var request protocol.Request
	var o *Opened
	err := protocol.Receive(in, &request)
	switch {
	case err != nil:
	case request.Version != protocol.Version:
		err = errors.New("the daemon is of another release than this program. Run urbd upgrade")
	case len(request.Follower) > protocol.MaxName || len(request.Since) > protocol.MaxName:
		err = fmt.Errorf("the name of a follower or of a view is longer than %d bytes", protocol.MaxName)
	case request.Unreadable != nil:
		err = daemon.Mend(request.Resource, *request.Unreadable)
	default:
		o, err = daemon.Open(request)
	}
	if o == nil {
		answer := protocol.Answer{IsMended: err == nil}
		if err != nil {
			answer.Refusal = err.Error()
		}
		_, _ = c.Write([]byte{protocol.NoMoreDisks})
		_ = protocol.Send(c, answer)
		return
	}
	if err := o.answer(c); err == nil {
		syncs := make(chan struct{})
		go o.takeFrames(in, syncs)
		o.Ended(o.send(bufio.NewWriterSize(c, 64<<10), syncs))
		_ = c.Close()
		for range syncs { // takeFrames ends with the connection.
		}
	}
	_ = o.Close() // It fails only to unmap memory.
}

func (o *Opened) answer(c *net.UnixConn) error {
	for _, f := range o.Disks {
		if _, _, err := c.WriteMsgUnix([]byte{protocol.OneMoreDisk}, unix.UnixRights(int(f.Fd())), nil); err != nil {
			return err
		}
	}
	o.closeDisks()
	_, err := c.Write([]byte{protocol.NoMoreDisks})
	if err == nil {
		err = protocol.Send(c, o.Answer)
	}
	for _, s := range o.Changes {
		if err == nil && s != nil {
			err = s.Write(c)
		}
	}
	return err
}

// takeFrames reads what the owner says. It closes syncs when the owner has gone.
func (o *Opened) takeFrames(in *bufio.Reader, syncs chan<- struct{}) {
	defer close(syncs)
	for {
		switch f, err := protocol.ReadFrame(in); {
		case err == nil && f.Kind == protocol.Sync:
			syncs <- struct{}{}
		case err == nil && f.Kind == protocol.Release && int(f.Volume) < len(o.View.Volumes):
			o.View.Volumes[f.Volume].Release(f.Offset)
		default:
			return
		}
	}
}

// restTime is how long old blocks gather after some were sent. The engine would otherwise wake a thread for each write.
const restTime = 4 * time.Millisecond

// send passes old blocks on until the view fails or the owner goes. It returns the reason in the first case.
func (o *Opened) send(out *bufio.Writer, syncs <-chan struct{}) error {
	next, rest := o.View.Old(), time.NewTimer(restTime)
	defer rest.Stop()
	for { // out keeps its first error, and Flush returns it.
		var wantsSync bool
		select {
		case old := <-next:
			o.sendOld(out, old)
			next = nil
			rest.Reset(restTime)
		case <-rest.C:
			next = o.View.Old()
		case _, wantsSync = <-syncs:
			if !wantsSync {
				return nil
			}
			if len(o.View.Old()) > 0 {
				o.sendOld(out, <-o.View.Old())
			}
		case <-o.View.Broken():
		case <-o.Dead:
		}
		if why := o.View.Err(); why != nil {
			_ = protocol.Frame{Kind: protocol.Broken, Length: uint32(len(why.Error()))}.Write(out)
			_, _ = out.WriteString(why.Error())
			_ = out.Flush()
			return why
		}
		if wantsSync {
			_ = protocol.Frame{Kind: protocol.Synced, Offset: o.View.Busy()}.Write(out)
		}
		// Old blocks may wait in the buffer, because the owner needs them only with its next Synced.
		if _, err := out.Write(nil); err != nil || wantsSync && out.Flush() != nil {
			return o.View.Err()
		}
	}
}

var zeroes [protocol.MaxData]byte

// freeEvery is how many bytes are sent at most before their memory is given back.
const freeEvery = 1 << 20

// sendOld sends some old blocks, and all that are waiting behind them.
func (o *Opened) sendOld(out *bufio.Writer, old engine.OldBlocks) {
	var sent []engine.OldBlocks
	for left, unfreed := len(o.View.Old()), 0; ; left-- {
		f := protocol.Frame{Kind: protocol.Old, Volume: uint16(old.Volume), Length: uint32(len(old.Data)), Offset: old.Offset}
		data := old.Data
		if bytes.Equal(data, zeroes[:len(data)]) {
			f.Kind, data = protocol.OldZeroes, nil
		}
		_ = f.Write(out)
		_, _ = out.Write(data)
		sent = append(sent, old)
		if unfreed += len(old.Data); left == 0 || unfreed >= freeEvery {
			o.View.Free(sent)
			sent, unfreed = nil, 0
		}
		if left == 0 {
			return
		}
		old = <-o.View.Old()
	}
}
