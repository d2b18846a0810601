package nbddevice

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// Numbers of the NBD protocol.
const (
	magicServer = 0x4e42444d41474943
	magicOption = 0x49484156454f5054
	magicReply  = 0x0003e889045565a9

	fixedNewstyle = 1

	optList = 3
	optGo   = 7

	repAck    = 1
	repServer = 2
	repInfo   = 3
	repError  = 1 << 31

	infoExport    = 0
	infoBlockSize = 3

	longestReply = 64 << 10
)

// export is what a server offers.
type export struct {
	name  string // RESOURCE/VOLUME
	size  uint64
	flags uint16
	block uint32
}

// shakeHands negotiates the export with that name, or the server's only export if the name is empty. Afterwards c
// carries requests with simple replies, as the kernel uses them.
func shakeHands(c io.ReadWriter, name string) (e export, err error) {
	var greeting struct {
		Server, Option uint64
		Flags          uint16
	}
	if err := binary.Read(c, binary.BigEndian, &greeting); err != nil {
		return e, fmt.Errorf("no greeting: %w", err)
	}
	if greeting.Server != magicServer || greeting.Option != magicOption || greeting.Flags&fixedNewstyle == 0 {
		return e, errors.New("it is no NBD server that speaks fixed newstyle")
	}
	if err := binary.Write(c, binary.BigEndian, uint32(fixedNewstyle)); err != nil {
		return e, err
	}
	e.name = name
	if name == "" {
		if err := ask(c, optList, nil, e.listed); err != nil {
			return e, err
		}
	}
	wish := append(binary.BigEndian.AppendUint32(nil, uint32(len(e.name))), e.name...)
	wish = binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint16(wish, 1), infoBlockSize)
	e.block = 512
	return e, ask(c, optGo, wish, e.told)
}

// listed handles a reply to NBD_OPT_LIST. The volume's own name is the one with a slash.
func (e *export) listed(kind uint32, b []byte) {
	if kind != repServer || len(b) < 4 {
		return
	}
	if n := binary.BigEndian.Uint32(b); uint64(n) <= uint64(len(b)-4) && bytes.ContainsRune(b[4:4+n], '/') {
		e.name = string(b[4 : 4+n])
	}
}

// told handles a reply to NBD_OPT_GO, which describes the export.
func (e *export) told(kind uint32, b []byte) {
	if kind != repInfo || len(b) < 12 {
		return
	}
	switch binary.BigEndian.Uint16(b) {
	case infoExport:
		e.size, e.flags = binary.BigEndian.Uint64(b[2:]), binary.BigEndian.Uint16(b[10:])
	case infoBlockSize:
		e.block = max(e.block, binary.BigEndian.Uint32(b[2:]))
	}
}

// ask sends an option, and calls each for every reply before the final acknowledgement.
func ask(c io.ReadWriter, option uint32, data []byte, each func(kind uint32, b []byte)) error {
	b := binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(nil, magicOption), option)
	if _, err := c.Write(append(binary.BigEndian.AppendUint32(b, uint32(len(data))), data...)); err != nil {
		return err
	}
	for {
		var h struct {
			Magic             uint64
			Option, Kind, Len uint32
		}
		if err := binary.Read(c, binary.BigEndian, &h); err != nil {
			return fmt.Errorf("no answer: %w", err)
		}
		if h.Magic != magicReply || h.Option != option || h.Len > longestReply {
			return errors.New("what it answers is not NBD")
		}
		b := make([]byte, h.Len)
		if _, err := io.ReadFull(c, b); err != nil {
			return fmt.Errorf("half an answer: %w", err)
		}
		switch {
		case h.Kind == repAck:
			return nil
		case h.Kind&repError != 0:
			return fmt.Errorf("refused: %s", b)
		}
		each(h.Kind, b)
	}
}
