package native

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"syscall"
)

// Client is a connection to a volume's NBD server. Any number of requests may be under way
// at once; after an error other than a syscall.Errno the connection has ended.
type Client struct {
	Size int64 // of the volume

	conn net.Conn

	send sync.Mutex // whole requests

	mu      sync.Mutex
	last    uint64
	waiting map[uint64]*request
	ended   error
}

type request struct {
	read []byte
	done chan error
}

// Commands and flags of NBD that Do takes.
const (
	Read   = 0
	Write  = 1
	Flush  = 3
	Trim   = 4
	Zeroes = 6

	FUA = 1 << 0
)

const (
	nbdMagic     = 0x4e42444d41474943
	optionMagic  = 0x49484156454f5054
	answerMagic  = 0x3e889045565a9
	requestMagic = 0x25609513
	replyMagic   = 0x67446698
)

// Dial connects to the server behind a socket.
func Dial(socket string) (*Client, error) { return DialExport(socket, "") }

// DialExport is Dial that asks for an export by its name.
func DialExport(socket, name string) (*Client, error) {
	conn, err := net.Dial("unix", socket)
	if err != nil {
		return nil, err
	}
	c := &Client{conn: conn, waiting: map[uint64]*request{}}
	if err := c.greet(name); err != nil {
		return nil, errors.Join(fmt.Errorf("NBD handshake: %w", err), conn.Close())
	}
	go c.receive()
	return c, nil
}

// Close ends the connection; what is under way gets an error.
func (c *Client) Close() error { return c.conn.Close() }

// greet asks for an export.
func (c *Client) greet(name string) error {
	var hello struct {
		Magic, Option uint64
		Flags         uint16
	}
	if err := binary.Read(c.conn, binary.BigEndian, &hello); err != nil {
		return err
	}
	if hello.Magic != nbdMagic || hello.Option != optionMagic {
		return fmt.Errorf("not an NBD server: %x", hello)
	}
	goOption := struct {
		Flags        uint32 // fixed newstyle, no zeroes
		Magic        uint64
		Option, Size uint32
		Name         uint32
	}{3, optionMagic, 7, uint32(6 + len(name)), uint32(len(name))}
	if err := binary.Write(c.conn, binary.BigEndian, goOption); err != nil {
		return err
	}
	if _, err := io.WriteString(c.conn, name+"\x00\x00"); err != nil { // and for no further information
		return err
	}
	for {
		var answer struct {
			Magic              uint64
			Option, Type, Size uint32
		}
		if err := binary.Read(c.conn, binary.BigEndian, &answer); err != nil {
			return err
		}
		if answer.Magic != answerMagic || answer.Size > 1<<16 {
			return fmt.Errorf("answer %x", answer)
		}
		data := make([]byte, answer.Size)
		if _, err := io.ReadFull(c.conn, data); err != nil {
			return err
		}
		switch {
		case answer.Type == 1: // ACK
			return nil
		case answer.Type == 3 && len(data) == 12: // the export's size and flags
			c.Size = int64(binary.BigEndian.Uint64(data[2:]))
		case answer.Type >= 1<<31:
			return fmt.Errorf("refused: %x %s", answer.Type, data)
		}
	}
}

// Do carries out a command and waits for its end. b is what is written, or where to read;
// of Trim and Zeroes its length counts. An error of the volume is a syscall.Errno.
func (c *Client) Do(command, flags uint16, at int64, b []byte) error {
	return c.do(command, flags, at, len(b), b)
}

// Discard is Do for a Trim that is too long for a buffer.
func (c *Client) Discard(at int64, length int) error { return c.do(Trim, 0, at, length, nil) }

func (c *Client) do(command, flags uint16, at int64, length int, b []byte) error {
	r := &request{done: make(chan error, 1)}
	if command == Read {
		r.read = b
	}
	c.mu.Lock()
	if c.ended != nil {
		defer c.mu.Unlock()
		return c.ended
	}
	c.last++
	id := c.last
	c.waiting[id] = r
	c.mu.Unlock()

	head := make([]byte, 28)
	binary.BigEndian.PutUint32(head, requestMagic)
	binary.BigEndian.PutUint16(head[4:], flags)
	binary.BigEndian.PutUint16(head[6:], command)
	binary.BigEndian.PutUint64(head[8:], id)
	binary.BigEndian.PutUint64(head[16:], uint64(at))
	binary.BigEndian.PutUint32(head[24:], uint32(length))
	message := net.Buffers{head}
	if command == Write {
		message = append(message, b)
	}
	c.send.Lock()
	_, err := message.WriteTo(c.conn)
	c.send.Unlock()
	if err != nil {
		c.end(err)
	}
	return <-r.done
}

// receive hands out the replies until the connection ends.
func (c *Client) receive() {
	for {
		var reply struct {
			Magic, Error uint32
			ID           uint64
		}
		if err := binary.Read(c.conn, binary.BigEndian, &reply); err != nil {
			c.end(err)
			return
		}
		c.mu.Lock()
		r := c.waiting[reply.ID]
		delete(c.waiting, reply.ID)
		c.mu.Unlock()
		if reply.Magic != replyMagic || r == nil {
			c.end(fmt.Errorf("NBD reply %x", reply))
			return
		}
		if reply.Error != 0 {
			r.done <- syscall.Errno(reply.Error)
			continue
		}
		if _, err := io.ReadFull(c.conn, r.read); err != nil {
			c.end(err)
			r.done <- c.ended // no longer changes
			return
		}
		r.done <- nil
	}
}

// end fails all that is under way.
func (c *Client) end(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ended != nil {
		return
	}
	c.ended = fmt.Errorf("the NBD connection ended: %v", err) // its errno is none of the volume
	_ = c.conn.Close()                                        // the error that counts is the first
	for id, r := range c.waiting {
		delete(c.waiting, id)
		r.done <- c.ended
	}
}
