package usertls

import (
	"encoding/binary"
	"io"
)

// Over has a stream use a connection that blocks. It reads nothing beyond the record that it needs, so that another owner of the
// socket can go on.
type Over struct {
	*Stream
	Conn io.ReadWriter
}

func (o Over) Write(b []byte) (int, error) {
	records, _, n := o.Encrypt(make([]byte, 0, (len(b)/recordBytes+1)*RecordRoom), [][]byte{b})
	if _, err := o.Conn.Write(records); err != nil {
		return 0, err
	}
	return n, nil
}

func (o Over) Read(b []byte) (int, error) {
	for {
		if n := o.Decrypt(b); n > 0 || len(b) == 0 {
			return n, nil
		}
		if err := o.Failure(); err != nil {
			return 0, err
		}
		room, size := o.Room(make([]byte, RecordRoom)), headerBytes
		if len(o.records) >= headerBytes {
			size += int(binary.BigEndian.Uint16(o.records[3:]))
		}
		n, err := o.Conn.Read(room[:size-len(o.records)])
		if o.Received(n); n == 0 && err != nil {
			return 0, err
		}
	}
}
