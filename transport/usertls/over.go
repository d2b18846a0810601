package usertls

import "io"

// Over is a Stream on a connection that blocks. It reads nothing beyond the record that it needs, so that another owner of the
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
		n, err := o.carrier.framing.read(o.Conn, o.Room(make([]byte, RecordRoom)))
		o.Received(n)
		if n == 0 && err != nil {
			return 0, err
		}
	}
}
