package splitbrain

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"strings"
	"time"

	"github.com/urbd/urbd/internal/stored"
)

// This file has the format in which the repair of a split brain saves blocks. The victim is the node whose changes are
// discarded, and the kept node is the one whose data stay. All saved data are the victim's own, as they were before the
// resync overwrote them.

// A file of saved blocks begins with the line fileMagic and a line with the Header as package stored writes it. Records
// follow: a byte offset (64 bits), a length (32 bits), the CRC-32C of these two and the data (32 bits), all big-endian,
// and the data. The records form two parts. Each part ends with a record of length 0, which has the part's number in
// place of an offset.
const (
	fileMagic  = "urbd saved blocks, version 1\n"
	recordHead = 16
	maxRecord  = 1 << 20
)

// part is one of the two parts of a file.
type part uint64

const (
	ownBlocks  part = 1 // The blocks that the victim had changed.
	peerBlocks part = 2 // The victim's old content of the blocks that only the kept node had changed.
)

// castagnoli returns the table of CRC-32C. It is built at its first use, so that no command pays for it at its start.
func castagnoli() *crc32.Table { return crc32.MakeTable(crc32.Castagnoli) }

// Header says whose blocks a file has.
type Header struct {
	Resource string `json:"resource"`
	Volume   int    `json:"volume"`
	Node     string `json:"node"` // the victim
	// The node whose data have stayed.
	Kept  string    `json:"kept"`
	Size  uint64    `json:"size"` // of the volume, bytes
	Saved time.Time `json:"saved"`

	// Digest is the SHA-256 of the whole volume before the repair. It is empty if the volume was larger than MaxDigested
	// or had a bad sector, and in a file of urbd 0.4.
	Digest string `json:"sha256,omitempty"`
}

func writeHeader(w io.Writer, h Header) error {
	line, err := savedFile.Encode(h)
	if err == nil {
		_, err = io.WriteString(w, fileMagic+string(line))
	}
	return err
}

var savedFile = stored.Kind{Limit: 4096} // The limit is that of the header.

// OpenSaved opens a file for ReadSaved.
func OpenSaved(path string) (*os.File, error) { return savedFile.Open(path, os.O_RDONLY, 0) }

func crcOf(head, data []byte) uint32 {
	return crc32.Update(crc32.Checksum(head[:12], castagnoli()), castagnoli(), data)
}

func writeRecord(w io.Writer, offset uint64, data []byte) error {
	head := binary.BigEndian.AppendUint64(make([]byte, 0, recordHead), offset)
	head = binary.BigEndian.AppendUint32(head, uint32(len(data)))
	if _, err := w.Write(binary.BigEndian.AppendUint32(head, crcOf(head, data))); err != nil {
		return err
	}
	_, err := w.Write(data)
	return err
}

// Saved reads a file of saved blocks.
type Saved struct {
	Header
	in *bufio.Reader
}

// ReadSaved reads the header of a file.
func ReadSaved(r io.Reader) (*Saved, error) {
	s := &Saved{in: bufio.NewReader(r)}
	if line, _ := s.in.ReadSlice('\n'); string(line) != fileMagic {
		return nil, fmt.Errorf("it does not begin with %q", strings.TrimSpace(fileMagic))
	}
	line, err := s.in.ReadSlice('\n')
	if err == nil {
		err = savedFile.Decode("its second line", line, &s.Header)
	}
	if err != nil {
		return nil, fmt.Errorf("its header is damaged: %w", err)
	}
	return s, nil
}

var errDamaged = errors.New("the file of saved blocks is damaged or incomplete: use another copy of it, if there is one")

// copyPart writes the records of the next part to their places in image.
func (s *Saved) copyPart(which part, image io.WriterAt) error {
	head, buf := make([]byte, recordHead), make([]byte, maxRecord)
	read := func(p []byte) error {
		_, err := io.ReadFull(s.in, p)
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return errDamaged
		}
		return err
	}
	for {
		if err := read(head); err != nil {
			return err
		}
		offset, length := binary.BigEndian.Uint64(head), uint64(binary.BigEndian.Uint32(head[8:]))
		if length > maxRecord {
			return errDamaged
		}
		data := buf[:length]
		if err := read(data); err != nil {
			return err
		}
		switch {
		case crcOf(head, data) != binary.BigEndian.Uint32(head[12:]):
			return errDamaged
		case length == 0 && part(offset) == which:
			return nil
		case length == 0 || offset > s.Size || length > s.Size-offset:
			return errDamaged
		}
		if _, err := image.WriteAt(data, int64(offset)); err != nil {
			return err
		}
	}
}
