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
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode"

	"github.com/urbd/urbd/internal/backup/block"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/jsonform"
	"github.com/urbd/urbd/internal/release"
)

// This file is the client's side of the link to a folder on another machine. Several goroutines may have requests under
// way. The server answers in order, so each request queues a waiter, and one goroutine hands the answers to the
// waiters. A level is the number of an urbd release; see package release.

// MaxPath bounds the name of a folder, in bytes.
const MaxPath = 4095

// A Client has the methods of a folder's Writer or Reader, for a folder on another machine. One of OpenWriter, NewReader and
// Do is its first call.
type Client struct {
	in  *os.File
	out *frameWriter
	end func(isSilent bool) error

	asking sync.Mutex // It keeps the waiters in the order of their frames.
	packer packer

	mu      sync.Mutex
	waiters []*waiter

	ended   chan struct{} // It is closed when the server's output has ended. err then says why.
	err     error
	unwatch func() bool

	greeted chan struct{} // It is closed when the level of the server has been accepted.

	// Counts the calls of Alive, for the heartbeats.
	steps  atomic.Uint64
	status model.Status
	backup model.Backup
}

// A waiter waits for one answer, and gets what the server sends before it.
type waiter struct {
	progress model.Progress
	take     func(*block.Batch) error
	answer   chan []byte
}

// NewClient talks to a server through two pipes, which it takes over and closes when ctx ends. end is called once,
// after the pipes are closed. It has to wait for the server's process, unless isSilent says that the server has timed
// out, and may return why the server has ended.
func NewClient(ctx context.Context, in, out *os.File, timeout time.Duration, end func(isSilent bool) error) *Client {
	c := &Client{in: in, out: &frameWriter{file: out}, end: end, ended: make(chan struct{}), greeted: make(chan struct{})}
	c.unwatch = context.AfterFunc(ctx, c.closePipes)
	go func() {
		defer close(c.ended)
		err := c.receive(timeout)
		c.closePipes()
		why := c.end(errors.Is(err, ErrSilent))
		switch {
		case ctx.Err() != nil:
			c.err = context.Cause(ctx)
		case why != nil && (err == io.EOF || err == io.ErrUnexpectedEOF):
			c.err = why
		case err == io.EOF || err == io.ErrUnexpectedEOF:
			c.err = errors.New("the other side has ended without an answer. Repeat the command")
		default:
			c.err = err
		}
	}()
	go c.out.beat(timeout, c.ended, func() []byte { return binary.BigEndian.AppendUint64(nil, c.steps.Load()) })
	return c
}

func (c *Client) closePipes() {
	c.out.file.Close()
	c.in.Close()
}

// Close waits until the server has given up the folder.
func (c *Client) Close() error {
	c.out.file.Close() // The server ends when its input does.
	<-c.ended
	c.unwatch()
	return nil
}

// Sent returns how many bytes have gone to the server.
func (c *Client) Sent() int64 {
	c.out.mu.Lock()
	defer c.out.mu.Unlock()
	return c.out.written
}

// awaitGreeting returns the level of the server, unless that is refused.
func awaitGreeting(in *bufio.Reader) (told release.Level, _ error) {
	const mostLines = 1000
	for range mostLines {
		line, err := in.ReadSlice('\n')
		switch {
		case err != nil && err != bufio.ErrBufferFull:
			return 0, err
		case string(line) == greeting:
			return told, release.Accept(receiver, told)
		}
		if _, err := fmt.Sscanf(string(line), levelStart+"%d", &told); err == nil && told > release.Newest {
			return 0, release.Accept(receiver, told) // Its greeting may be another one.
		}
	}
	return 0, malformed("it prints other things than urbdadm does")
}

// These are the two ends of a link, as a refusal names them.
const (
	receiver = "the backup's receiver"
	sender   = "the backup's sender"
)

// receive hands the server's frames to their waiters, until that is no longer possible.
func (c *Client) receive(timeout time.Duration) error {
	// ssh may be asking for a password. sshd allows two minutes for that, and the greeting has a little longer.
	pipe := &timeoutReader{c.in, timeout * 5 / 4}
	in := &frameReader{in: bufio.NewReader(pipe), limit: maxAnswer}
	if _, err := awaitGreeting(in.in); err != nil {
		return err
	}
	close(c.greeted)
	pipe.timeout = timeout
	var unpacker unpacker
	for {
		k, payload, err := in.next()
		if err != nil {
			return err
		}
		switch w := c.firstWaiter(k == kindAnswer); {
		case k == kindFailure:
			return decodeFailure(payload)
		case k == kindHeartbeat:
			if w != nil && w.progress != nil && len(payload) == 16 {
				w.progress(int64(binary.BigEndian.Uint64(payload)), int64(binary.BigEndian.Uint64(payload[8:])))
			}
		case k == kindAnswer && w != nil:
			w.answer <- bytes.Clone(payload)
		case k == kindBlocks && w != nil && w.take != nil:
			batch, err := unpacker.unpack(payload)
			if err == nil {
				err = w.take(batch)
			}
			if err != nil {
				return err
			}
		default:
			return malformed("a frame of kind %d is out of place", k)
		}
	}
}

func decodeFailure(payload []byte) error {
	f := &failure{}
	if err := jsonform.Unmarshal(payload, f); err != nil {
		return malformed("%.200v", err)
	}
	f.Text = printable(f.Text)
	return f
}

// printable replaces control characters, for a text that goes to a terminal.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, text)
}

func (c *Client) firstWaiter(isAnswered bool) *waiter {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.waiters) == 0 {
		return nil
	}
	w := c.waiters[0]
	if isAnswered {
		c.waiters = c.waiters[1:]
	}
	return w
}

// lost returns why a frame could not be sent. The server's last frame explains that better than a broken pipe does.
func (c *Client) lost() error {
	c.out.file.Close()
	<-c.ended
	return c.err
}

func (c *Client) ask(k kind, payload []byte, w waiter) ([]byte, error) {
	select {
	case <-c.greeted: // A server that is refused must get nothing to do.
	case <-c.ended:
		return nil, c.err
	}
	w.answer = make(chan []byte, 1)
	c.asking.Lock()
	c.mu.Lock()
	c.waiters = append(c.waiters, &w)
	c.mu.Unlock()
	err := c.out.send(k, payload)
	c.asking.Unlock()
	if err != nil {
		return nil, c.lost()
	}
	select {
	case answer := <-w.answer:
		return answer, nil
	case <-c.ended:
		return nil, c.err
	}
}

// call makes a call, and stores its result in result unless that is nil.
func (c *Client) call(q call, w waiter, result any) error {
	q.Level = release.Current
	payload, err := jsonform.Marshal(q)
	if err == nil {
		payload, err = c.ask(kindCall, payload, w)
	}
	if err != nil || result == nil {
		return err
	}
	if err := jsonform.Unmarshal(payload, result); err != nil {
		return malformed("%.200v", err)
	}
	return nil
}
