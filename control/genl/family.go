package genl

import (
	"encoding/binary"
	"fmt"
)

// Where daemon and tools meet, one per network namespace. Port ids of ordinary
// sockets are process ids (at most 2^22) or negative, so Port collides with
// nothing that was not put there on purpose.
const (
	Port     = 0x75726264 // "urbd": netlink port id of the daemon
	FamilyID = 147        // nlmsg_type of our frames, DRBD's old block major
	Group    = 1          // multicast group "events"
	Name     = "drbd"     // GENL_MAGIC_FAMILY
	Version  = 2          // GENL_MAGIC_VERSION
)

// NoMinor stands in drbd_genlmsghdr.minor when a message concerns no device.
const NoMinor = ^uint32(0)

// FlagSetDefaults is DRBD_GENL_F_SET_DEFAULTS: options that the request does not
// mention go back to their defaults instead of keeping their value.
const FlagSetDefaults uint32 = 1

// headerLen is genlmsghdr (4) and drbd_genlmsghdr (8).
const headerLen = 12

// A Message is one frame of the family behind its nlmsghdr. The zero body is
// empty; Put and PutFields append to it, Get and Change read from it.
type Message struct {
	Command Command
	Version uint8
	Minor   uint32 // NoMinor if the message concerns no device
	Word    uint32 // request: flags; reply: RetCode; notification: 0

	body []byte // top-level attributes, native byte order
}

// NewMessage returns an empty message of the current family version.
func NewMessage(cmd Command, minor, word uint32) *Message {
	return &Message{Command: cmd, Version: Version, Minor: minor, Word: word}
}

// Code is the return code that a reply carries in drbd_genlmsghdr.ret_code.
func (m *Message) Code() RetCode { return RetCode(int32(m.Word)) }

// Append appends the encoded message to b, whose length must be a multiple of 8
// for 64-bit attributes to come out aligned, as behind a 16-byte nlmsghdr.
func (m *Message) Append(b []byte) []byte {
	// nl.Genlmsg is not used: its struct has only two of the header's four bytes, so it sends the memory that follows
	// it.
	b = append(b, byte(m.Command), m.Version, 0, 0)
	b = binary.NativeEndian.AppendUint32(b, m.Minor)
	b = binary.NativeEndian.AppendUint32(b, m.Word)
	return append(b, m.body...)
}

// Parse reads a message. It checks the headers and that the top-level attributes
// tile the body; fields are checked by Get. The message aliases b.
func Parse(b []byte) (*Message, error) {
	if len(b) < headerLen {
		return nil, fmt.Errorf("message of %d bytes, headers need %d", len(b), headerLen)
	}
	m := &Message{
		Command: Command(b[0]),
		Version: b[1],
		Minor:   binary.NativeEndian.Uint32(b[4:]),
		Word:    binary.NativeEndian.Uint32(b[8:]),
		body:    b[headerLen:],
	}
	_, err := Attrs(m.body)
	return m, err
}

// Clone returns a message that owns its bytes.
func (m *Message) Clone() *Message {
	c := *m
	c.body = append([]byte(nil), m.body...)
	return &c
}
