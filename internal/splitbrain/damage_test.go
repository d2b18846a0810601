package splitbrain

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/urbd/urbd/internal/stored/storedtest"
)

type blocksInMemory map[int64]string

func (m blocksInMemory) WriteAt(p []byte, at int64) (int, error) {
	m[at] = string(p)
	return len(p), nil
}

// A changed header would have the image built on another volume, or with another size.
func TestOneChangedByteOfSavedBlocks(t *testing.T) {
	var text bytes.Buffer
	path := filepath.Join(t.TempDir(), "saved")
	if err := errors.Join(writeHeader(&text, Header{Resource: "r0", Volume: 1, Size: 1 << 20}), writeRecord(&text, 4096, []byte("data")),
		writeRecord(&text, uint64(ownBlocks), nil), os.WriteFile(path, text.Bytes(), 0o600)); err != nil {
		t.Fatal(err)
	}
	storedtest.OneByte(t, path, func() ([]any, error) {
		file, err := OpenSaved(path)
		if err != nil {
			return nil, err
		}
		defer file.Close()
		saved, err := ReadSaved(file)
		blocks := blocksInMemory{}
		if err == nil {
			err = saved.copyPart(ownBlocks, blocks)
		}
		if err != nil {
			return nil, savedFile.Refuse(path, err) // The command names the file.
		}
		return []any{saved.Header, blocks}, nil
	})
}
