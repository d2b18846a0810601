package splitbrain

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"io"
)

// MaxDigested is the size of the largest volume of which a repair takes a digest, in bytes. The node stays without
// its peer while it reads the volume, which would take hours for the largest ones.
const MaxDigested = 64 << 30

// digestOf returns the SHA-256 of the first size bytes of a volume or an image.
func digestOf(ctx context.Context, volume io.ReaderAt, size uint64) (string, error) {
	sum, buf := sha256.New(), make([]byte, maxRecord)
	for at := uint64(0); at < size; at += maxRecord {
		chunk := buf[:min(maxRecord, size-at)]
		if _, err := volume.ReadAt(chunk, int64(at)); err != nil {
			return "", err
		}
		if ctx.Err() != nil {
			return "", context.Cause(ctx)
		}
		sum.Write(chunk)
	}
	return hex.EncodeToString(sum.Sum(nil)), nil
}
