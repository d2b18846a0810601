// Package views is the daemon's side of frozen views. server.go serves the socket, followers.go tracks what has changed
// since a view, and handover.go passes that on to the next daemon.
//
// The daemon does little for a view, so that a view cannot harm a volume. It sends the owner each block before its
// first overwrite. The owner keeps the scratch file, reads the disks itself, and serves whoever wants the data
// (internal/view).
package views

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/unixsock"
	"github.com/urbd/urbd/internal/view/protocol"
	"github.com/urbd/urbd/replication/checksum"
	"github.com/urbd/urbd/replication/engine"
	"github.com/urbd/urbd/replication/engine/grains"
	"github.com/urbd/urbd/replication/unit"
)

// This file serves the socket on which a process, the owner, opens a view, which is a copy-on-write snapshot. The owner
// gets descriptors of the disks, and then a stream of old blocks: the content of each block before its first overwrite.
// The daemon answers the owner's Sync only after all old blocks up to that moment. The engine is the daemon's I/O path
// of the resource.

// Opened is a view that is ready for its owner. The slices are in the order of Answer.Volumes.
type Opened struct {
	View    *engine.View
	Dead    <-chan struct{} // It is that of the view's engine.
	Answer  protocol.Answer
	Disks   []*os.File
	Changes []*grains.Set
	Ended   func(why error) // It is told why the view has failed, or nil.

	// Corrupt is told of old blocks that have failed their checksums, and must not block.
	Corrupt func(protocol.Range)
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
	Open   func(protocol.Request) (*Opened, error)
	Repair func(resource string, unreadable protocol.Range) error
	// Find returns a block from any good disk, or nil if those that can read it have another content.
	Find func(resource string, wanted protocol.Block) ([]byte, error)
	// CopiesOf and Accept carry out the requests of those names.
	CopiesOf, Accept func(resource string, b protocol.Block) ([]protocol.Copy, error)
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

// serve handles one connection. It logs no failure of that connection, because only the owner cares.
func serve(c *net.UnixConn, daemon Daemon) {
	defer c.Close()
	in := bufio.NewReader(c)
	var o *Opened
	var answer protocol.Answer
	request, err := protocol.ReceiveRequest(in)
	switch {
	case err != nil:
	case len(request.Follower) > protocol.MaxName || len(request.Since) > protocol.MaxName:
		err = fmt.Errorf("the name of a follower or of a view is longer than %d bytes", protocol.MaxName)
	case request.Unreadable != nil:
		err = daemon.Repair(request.Resource, *request.Unreadable)
	case request.Wanted != nil:
		answer.Data, err = daemon.Find(request.Resource, *request.Wanted)
	case request.CopiesOf != nil:
		answer.Copies, err = daemon.CopiesOf(request.Resource, *request.CopiesOf)
	case request.Accept != nil:
		answer.Copies, err = daemon.Accept(request.Resource, *request.Accept)
	default:
		o, err = daemon.Open(request)
	}
	if o == nil {
		if err != nil {
			answer.Refusal = err.Error()
		}
		_, _ = c.Write([]byte{protocol.NoMoreDisks})
		_ = protocol.SendAnswer(c, answer)
		return
	}
	if err := o.answer(c); err == nil {
		syncs := make(chan pendingChecksums, mostPending)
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
		err = protocol.SendAnswer(c, o.Answer)
	}
	for _, s := range o.Changes {
		if err == nil && s != nil {
			err = s.Write(c)
		}
	}
	return err
}

// pendingChecksums delivers the checksums for a Sync or a Check. Those of a Check may have to be read from the disk.
type pendingChecksums <-chan protocol.Checksums

// mostPending is how many questions of an owner are worked on at a time.
const mostPending = 64

// takeFrames reads what the owner says. It closes syncs when the owner has gone.
func (o *Opened) takeFrames(in *bufio.Reader, syncs chan<- pendingChecksums) {
	defer close(syncs)
	noChecksums := make(chan protocol.Checksums)
	close(noChecksums)
	for {
		switch f, err := protocol.ReadFrame(in); {
		case err != nil || int(f.Volume) >= len(o.View.Volumes):
			return
		case f.Kind == protocol.Sync:
			syncs <- noChecksums
		case f.Kind == protocol.Check && o.mayCheck(f):
			checksums := make(chan protocol.Checksums, 1)
			syncs <- checksums
			go func() { checksums <- protocol.Checksums(o.View.Checksums(int(f.Volume), f.Offset, f.Length)).Trimmed() }()
		case f.Kind == protocol.Release:
			o.View.Volumes[f.Volume].Release(f.Offset)
		default:
			return
		}
	}
}

// mayCheck reports whether a Check names whole blocks of its volume.
func (o *Opened) mayCheck(f protocol.Frame) bool {
	length := int64(f.Length)
	return f.Offset >= 0 && (f.Offset|length)%unit.BlockSize == 0 && length > 0 && length <= protocol.MaxChecked &&
		f.Offset <= o.Answer.Volumes[f.Volume].Size-length
}

// restTime is how long old blocks gather after some were sent. The engine would otherwise wake a thread for each write.
const restTime = 4 * time.Millisecond

// send passes old blocks on until the view fails or the owner goes. It returns the reason in the first case.
func (o *Opened) send(out *bufio.Writer, syncs <-chan pendingChecksums) error {
	next, rest := o.View.Old(), time.NewTimer(restTime)
	defer rest.Stop()
	var awaited pendingChecksums
	unflushed := 0              // So many answers wait in out.
	for questions := syncs; ; { // out keeps its first error, and Flush returns it.
		var wantsSync bool
		var checksums protocol.Checksums
		var why error
		select {
		case old := <-next:
			why, next = o.sendOld(out, old), nil
			rest.Reset(restTime)
		case <-rest.C:
			next = o.View.Old()
		case awaited = <-questions:
			questions = nil
			if awaited == nil {
				return nil
			}
		case checksums = <-awaited: // A block that has no sum here because it was written has been queued by now.
			wantsSync, awaited, questions = true, nil, syncs
			if len(o.View.Old()) > 0 {
				why = o.sendOld(out, <-o.View.Old())
			}
		case <-o.View.Broken():
		case <-o.Dead:
		}
		if why = cmp.Or(why, o.View.Err()); why != nil {
			_ = protocol.Frame{Kind: protocol.Broken, Length: uint32(len(why.Error()))}.Write(out)
			_, _ = out.WriteString(why.Error())
			_ = out.Flush()
			return why
		}
		if wantsSync {
			_ = protocol.Frame{Kind: protocol.Synced, Offset: o.View.Busy(), Length: uint32(len(checksums))}.Write(out)
			_, _ = out.Write(checksums)
			unflushed++
		}
		// Old blocks may wait in the buffer, because the owner needs them only with its next Synced. The answers to questions
		// that came together leave together, because each flush wakes the owner.
		if wantsSync && (len(syncs) == 0 || unflushed == mostPending) {
			_, unflushed = out.Flush(), 0
		}
		if _, err := out.Write(nil); err != nil {
			return o.View.Err()
		}
	}
}

var zeroes [protocol.MaxData]byte

// freeEvery is how many bytes are sent at most before their memory is given back.
const freeEvery = 1 << 20

// sendOld sends some old blocks, and all that are waiting behind them.
func (o *Opened) sendOld(out *bufio.Writer, old engine.OldBlocks) error {
	var sent []engine.OldBlocks
	for left, unfreed := len(o.View.Old()), 0; ; left-- {
		o.sendFailedChecksums(out, old)
		f := protocol.Frame{Kind: protocol.Old, Volume: uint16(old.Volume), Length: uint32(len(old.Data)), Offset: old.Offset}
		data := old.Data
		if bytes.Equal(data, zeroes[:len(data)]) {
			f.Kind, data = protocol.OldZeroes, nil
		}
		_ = f.Write(out)
		_, _ = out.Write(data)
		sent = append(sent, old)
		unfreed += len(old.Data)
		if left == 0 || unfreed >= freeEvery {
			o.View.Free(sent)
			sent, unfreed = nil, 0
		}
		if left == 0 {
			return nil
		}
		old = <-o.View.Old()
	}
}

// sendFailedChecksums tells the owner and the daemon which of some old blocks do not match their checksums, if the engine has
// found that any does not.
func (o *Opened) sendFailedChecksums(out *bufio.Writer, old engine.OldBlocks) {
	if old.Checksums == nil {
		return
	}
	checksums, number := protocol.Checksums(old.Checksums), o.Answer.Volumes[old.Volume].Number
	o.Corrupt(protocol.Range{Volume: number, Offset: old.Offset, Length: int64(len(old.Data))})
	for i := range checksums.Len() {
		if checksums.Of(i) == checksum.Of(old.Data[i*unit.BlockSize:][:unit.BlockSize]) {
			clear(checksums[i*checksum.SumBytes:][:checksum.SumBytes])
		}
	}
	_ = protocol.Frame{Kind: protocol.OldChecksums, Volume: uint16(old.Volume), Length: uint32(len(checksums)), Offset: old.Offset}.Write(out)
	_, _ = out.Write(checksums)
}
