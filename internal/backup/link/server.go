package link

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"sync/atomic"
	"time"

	"github.com/urbd/urbd/internal/backup/block"
	"github.com/urbd/urbd/internal/backup/confined"
	"github.com/urbd/urbd/internal/backup/folder"
	"github.com/urbd/urbd/internal/jsonform"
	"github.com/urbd/urbd/internal/release"
)

// This file is the server's side of the link, which ssh starts as "urbdadm backup-node" on the machine with the folder.
// The client's first call opens the folder for writing, for reading or for one operation. Later frames go to that
// folder.Writer or folder.Reader.

// A server serves one client, and opens at most one folder for it.
type server struct {
	base string
	out  *frameWriter

	hasOpened bool
	dir       *confined.Dir
	writer    *folder.Writer
	reader    *folder.Reader

	disk *stallDetector

	steps       []byte // The payload of the client's last heartbeat.
	packer      packer
	unpacker    unpacker
	done, total atomic.Int64
}

// Serve answers a Client until its input ends, a call fails, or the client has been silent for longer than timeout. If base
// is not empty, the client gets only folders there. in and out have to be in non-blocking mode, or else timeout has no effect.
// The client has been told of the error that Serve returns, if it still listens. If the disk hangs, Serve leaves a goroutine behind
// that waits for it, and the process has to end.
func Serve(in, out *os.File, base string, timeout time.Duration) error {
	s := &server{base: base, out: &frameWriter{file: out, timeout: timeout}, disk: newStallDetector(timeout)}
	if err := s.out.write(fmt.Appendf(nil, "\n%s%d\n%s", levelStart, release.Current, greeting)); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go func() {
		defer cancel()
		_ = s.out.beat(timeout, ctx.Done(), s.heartbeat) // The next answer fails in the same way.
	}()
	ended := make(chan error, 1)
	go func() {
		err := s.serve(ctx, &frameReader{in: bufio.NewReader(&timeoutReader{in, timeout}), limit: maxPayload})
		ended <- errors.Join(err, s.close()) // The folder is free before the client hears of the end, so that it can try again at once.
	}()
	var err error
	select {
	case err = <-ended:
	case err = <-s.disk.stalled:
	}
	if err != nil {
		_ = s.out.send(kindFailure, failureOf(err))
	}
	return err
}

func (s *server) close() (err error) {
	if s.writer != nil {
		err = s.writer.Close()
	}
	if s.reader != nil {
		s.reader.Close()
	}
	if s.dir != nil {
		s.dir.Close()
	}
	return err
}

func (s *server) progress(done, total int64) {
	s.done.Store(done)
	s.total.Store(total)
}

func (s *server) heartbeat() []byte {
	s.disk.tick()
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(s.done.Load())), uint64(s.total.Load()))
}

func (s *server) serve(ctx context.Context, in *frameReader) error {
	for {
		k, payload, err := in.next()
		s.disk.frames.Add(1)
		switch {
		case err == io.EOF:
			return nil
		case err != nil:
		case k == kindHeartbeat:
			err = s.noteSteps(payload)
		case k == kindCall:
			err = s.answer(ctx, payload)
		case k == kindCompare && s.writer != nil:
			err = s.compare(payload)
		case k == kindBlocks && s.writer != nil:
			err = s.put(payload)
		default:
			err = malformed("a frame of kind %d is out of place", k)
		}
		if err != nil {
			return err
		}
		s.disk.frames.Add(1)
	}
}

// noteSteps renews the lease if the client's heartbeat shows progress.
func (s *server) noteSteps(steps []byte) error {
	if s.writer == nil || bytes.Equal(steps, s.steps) {
		return nil
	}
	s.steps = append(s.steps[:0], steps...)
	return s.writer.Alive()
}

func (s *server) compare(payload []byte) error {
	digest, runs, _, err := cutRuns(payload)
	if err != nil {
		return err
	}
	hashes, err := s.writer.Compare(runs, digest)
	if err != nil {
		return err
	}
	return s.out.send(kindAnswer, block.AppendHashes(nil, hashes))
}

func (s *server) put(payload []byte) error {
	batch, err := s.unpacker.unpack(payload)
	if err != nil {
		return err
	}
	return s.writer.Put(batch)
}

func (s *server) answer(ctx context.Context, payload []byte) (err error) {
	var c call
	if len(payload) > maxCall {
		return malformed("a call of %d bytes is longer than the limit of %d", len(payload), maxCall)
	}
	if err := jsonform.Unmarshal(payload, &c); err != nil {
		return malformed("%.200v", err)
	}
	if err := release.Accept(sender, c.Level); err != nil {
		return err
	}
	var result any
	switch {
	case !s.hasOpened:
		result, err = s.open(ctx, c)
	case s.writer != nil:
		result, err = s.write(ctx, c)
	case s.reader != nil:
		result, err = s.read(ctx, c)
	default:
		err = unexpectedCall(c)
	}
	if err != nil {
		return err
	}
	s.progress(0, 0)
	if payload, err = jsonform.Marshal(result); err != nil {
		return err
	}
	return s.out.send(kindAnswer, payload)
}

func unexpectedCall(c call) error { return malformed("the call %.64q is out of place", c.Method) }

func (s *server) open(ctx context.Context, c call) (_ any, err error) {
	if c.Method != "NewWriter" && c.Method != "NewReader" && c.Method != "List" {
		return nil, unexpectedCall(c)
	}
	if len(c.Folder) == 0 || len(c.Folder) > MaxPath {
		return nil, malformed("the name of a folder cannot have %d bytes", len(c.Folder))
	}
	s.hasOpened = true
	switch path := string(c.Folder); c.Method {
	case "NewWriter":
		if s.writer, s.dir, err = folder.OpenWriter(s.base, path, c.Known); err != nil {
			return nil, err
		}
		return s.writer.Status(), nil
	case "NewReader":
		if s.dir, err = confined.OpenDir(s.base, path, false); err != nil {
			return nil, err
		}
		if s.reader, err = folder.NewReader(s.dir, c.Backup); err != nil {
			return nil, err
		}
		s.out.waitForEver() // A restore accepts no blocks while it zeroes a hole, and a reader blocks no sender.
		return s.reader.Backup(), nil
	default:
		return folder.Do(ctx, s.base, path, c.Operation, s.progress)
	}
}

func (s *server) write(ctx context.Context, c call) (any, error) {
	switch {
	case c.Method == "Verify":
		return nil, s.writer.Verify(ctx, s.progress)
	case c.Method == "Begin" && c.Request != nil:
		return nil, s.writer.Begin(ctx, *c.Request, s.progress)
	case c.Method == "BeginVolume":
		return s.writer.BeginVolume()
	case c.Method == "Commit":
		return s.writer.Commit()
	case c.Method == "ReadBackAndPrune":
		return s.writer.Prune(ctx, s.progress)
	}
	return nil, unexpectedCall(c)
}

func (s *server) read(ctx context.Context, c call) (any, error) {
	send := func(b *block.Batch) error { return s.out.send(kindBlocks, s.packer.pack(b)) }
	switch c.Method {
	case "Attachments":
		return s.reader.Attachments()
	case "Check":
		return nil, s.reader.Check(ctx, s.progress)
	case "Extent":
		return s.reader.Extent(ctx, c.Volume, c.Run)
	case "ReadRange":
		return nil, s.reader.ReadRuns(ctx, c.Volume, []block.Run{c.Run}, send)
	case "ReadRuns":
		return nil, s.reader.ReadRuns(ctx, c.Volume, c.Runs, send)
	case "CheckRuns":
		return nil, s.reader.ReadRuns(ctx, c.Volume, c.Runs, nil)
	case "HashesOf":
		hashes, err := s.reader.HashesOf(ctx, c.Volume, c.Runs, c.Digest)
		return block.AppendHashes(nil, hashes), err
	case "DifferencesTo":
		return nil, s.sendDifferences(ctx, c, send)
	case "Read":
		return nil, s.reader.Read(ctx, c.Volume, send)
	}
	return nil, unexpectedCall(c)
}

// sendDifferences sends the runs as those of zeroes, which have no data.
func (s *server) sendDifferences(ctx context.Context, c call, send func(*block.Batch) error) error {
	var b block.Batch
	err := s.reader.DifferencesTo(ctx, c.Volume, c.Backup, func(r block.Run) (err error) {
		r.IsZero = true
		b.Runs = block.Append(b.Runs, r)
		if len(b.Runs) == block.PerBatch {
			err, b.Runs = send(&b), b.Runs[:0]
		}
		return err
	})
	if err != nil || len(b.Runs) == 0 {
		return err
	}
	return send(&b)
}
