package link

import (
	"encoding/binary"
	"fmt"
	"io"
	"slices"

	"github.com/urbd/urbd/internal/jsonform"
)

// A frame is one byte for its Channel, two for the length of its body, big-endian, and the body.

// A Channel says what a frame carries.
type Channel uint8

// The channels. The frames of a stream need not end where its packets do.
const (
	Data    Channel = iota // Bytes of DRBD's data stream.
	Control                // Bytes of its control stream.
	Message                // One whole message.
)

// MaxBody is the most bytes that a frame carries.
const MaxBody = 16 << 10

// AppendFrame appends a frame to b. It panics if the body is too large.
func AppendFrame(b []byte, c Channel, body []byte) []byte {
	if len(body) > MaxBody {
		panic(fmt.Sprintf("link: a frame of %d bytes", len(body)))
	}
	return append(binary.BigEndian.AppendUint16(append(b, byte(c)), uint16(len(body))), body...)
}

// ReadFrame reads a frame and nothing more. Its body is in room, if it fits there.
func ReadFrame(from io.Reader, room []byte) (c Channel, body []byte, err error) {
	head := slices.Grow(room[:0], 3)[:3]
	if _, err := io.ReadFull(from, head); err != nil {
		return 0, nil, err
	}
	c, n := Channel(head[0]), int(binary.BigEndian.Uint16(head[1:]))
	if c > Message || n == 0 || n > MaxBody {
		return 0, nil, fmt.Errorf("a frame of kind %d with %d bytes is malformed", c, n)
	}
	body = slices.Grow(head[:0], n)[:n]
	_, err = io.ReadFull(from, body)
	return c, body, err
}

// MessageFrame returns the frame of a message. A Resource in it must have passed its Check.
func MessageFrame(message any) []byte {
	body, err := jsonform.Marshal(message)
	if err != nil {
		panic("link: encode a message: " + err.Error())
	}
	return AppendFrame(nil, Message, body)
}

// ReadMessage reads a frame that has to be a message.
func ReadMessage(from io.Reader, into any) error {
	c, body, err := ReadFrame(from, nil)
	if err != nil {
		return err
	}
	if c != Message {
		return fmt.Errorf("a frame of kind %d has come in place of a message", c)
	}
	return jsonform.Unmarshal(body, into)
}
