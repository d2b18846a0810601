package view

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/urbd/urbd/internal/view/protocol"
)

// This file is the connection between a view, a copy-on-write snapshot, and the daemon. The daemon sends each block's
// old content before the first overwrite, and a goroutine stores it in the scratch file. After reading the disk, a
// reader sends a Sync. When its answer has arrived, every block that was overwritten up to then is in the scratch file.
// The "instant" is the moment of the snapshot.

// frozen is a View and its connection to the daemon.
type frozen struct {
	resource  string
	conn      *net.UnixConn
	info      Info
	volumes   []*volume
	readsOnce bool
	givesWay  bool
	isThawed  bool
	throttle  throttle
	received  chan struct{} // It is closed when receive has ended.

	failOnce sync.Once
	broken   chan struct{}
	err      error // It is set before broken is closed.

	sendMu  sync.Mutex // It keeps the frames in the order of waiting.
	waitMu  sync.Mutex
	waiting []chan protocol.Checksums // There is one for each Sync or Check without an answer.
}

func (f *frozen) Info() Info { return f.info }

func (f *frozen) Volumes() []Volume {
	all := make([]Volume, len(f.volumes))
	for i, v := range f.volumes {
		all[i] = v
	}
	return all
}

func (f *frozen) Broken() <-chan struct{} { return f.broken }

func (f *frozen) Err() error {
	select {
	case <-f.broken:
		return f.err
	default:
		return nil
	}
}

// fail ends the view, so that the daemon keeps nothing for it any more. It returns the first reason.
func (f *frozen) fail(why error) error {
	f.failOnce.Do(func() {
		f.err = fmt.Errorf("%w: %w", ErrBroken, why)
		close(f.broken)
		_ = f.conn.Close() // It is a socket, so nothing can be lost.
	})
	return f.err
}

func (f *frozen) Close() error {
	_ = f.fail(errors.New("it was closed"))
	<-f.received
	return f.closeFiles()
}

func (f *frozen) closeFiles() (err error) {
	for _, v := range f.volumes {
		err = errors.Join(err, v.disk.Close())
		if v.scratch != nil {
			err = errors.Join(err, v.scratch.close())
		}
	}
	return err
}

// receive stores the old blocks, and answers each Sync when the blocks before its answer are stored.
func (f *frozen) receive(in *bufio.Reader) {
	defer close(f.received)
	buf := make([]byte, protocol.MaxData)
	for {
		if err := f.take(in, buf); err != nil {
			_ = f.fail(err)
			return
		}
	}
}

var errDaemonGone = errors.New("the daemon has ended, or was replaced")

func (f *frozen) take(in *bufio.Reader, buf []byte) error {
	frame, err := protocol.ReadFrame(in)
	if err != nil || frame.Length > protocol.MaxData || int(frame.Volume) >= len(f.volumes) {
		return errDaemonGone
	}
	data := buf[:frame.Length]
	if frame.Kind != protocol.OldZeroes {
		if _, err := io.ReadFull(in, data); err != nil {
			return errDaemonGone
		}
	}
	switch v := f.volumes[frame.Volume]; frame.Kind {
	case protocol.OldChecksums:
		return v.corrupt.note(frame.Offset, data)
	case protocol.Old:
		return v.scratch.keep(frame.Offset, data)
	case protocol.OldZeroes:
		v.scratch.keepZeroes(frame.Offset, int64(frame.Length))
	case protocol.Synced:
		f.throttle.noteBusy(time.Duration(frame.Offset))
		f.waitMu.Lock()
		defer f.waitMu.Unlock()
		f.waiting[0] <- bytes.Clone(data)
		f.waiting = f.waiting[1:]
	default:
		return errors.New(string(data))
	}
	return nil
}

// sync returns when the scratch file has every block that was overwritten before the call. It also returns the checksums
// of those blocks of a range that have not been written since the instant. The range begins at a block.
func (v *volume) sync(offset, length int64) (protocol.Checksums, error) {
	all, err := v.syncAll([]Range{{offset, length}})
	if err != nil {
		return nil, err
	}
	return all[0], nil
}

// syncAll is sync for some ranges, in one round trip.
func (v *volume) syncAll(ranges []Range) ([]protocol.Checksums, error) {
	asked := ranges
	if !v.hasChecksums { // One answer holds for all.
		asked = ranges[:1]
	}
	f, answered := v.view, make(chan protocol.Checksums, len(asked))
	var questions bytes.Buffer
	for _, r := range asked {
		question := protocol.Frame{Kind: protocol.Sync}
		if length := r.Length - r.Length%blockSize; v.hasChecksums && length > 0 {
			question = protocol.Frame{Kind: protocol.Check, Volume: v.index, Offset: r.Offset, Length: uint32(length)}
		}
		_ = question.Write(&questions) // A buffer takes everything.
	}
	f.sendMu.Lock()
	f.waitMu.Lock()
	for range asked {
		f.waiting = append(f.waiting, answered)
	}
	f.waitMu.Unlock()
	_, _ = questions.WriteTo(f.conn) // If the connection has ended, receive finds out why.
	f.sendMu.Unlock()
	checksums := make([]protocol.Checksums, len(ranges))
	for i := range asked {
		select {
		case checksums[i] = <-answered:
		case <-f.broken:
			return nil, f.err
		}
	}
	return checksums, nil
}
