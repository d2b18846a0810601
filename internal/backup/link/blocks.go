package link

import (
	"encoding/binary"
	"errors"

	"github.com/klauspost/compress/zstd"

	"github.com/urbd/urbd/internal/backup/block"
)

const batchBytes = block.PerBatch * block.Size

// appendRuns appends a digest, the number of runs, and for each run its distance from the one before and its length.
func appendRuns(b []byte, digest block.Hash, runs []block.Run) []byte {
	b = binary.AppendUvarint(append(b, digest[:]...), uint64(len(runs)))
	end := int64(0)
	for _, r := range runs {
		length := uint64(r.Count) << 1
		if r.IsZero {
			length |= 1
		}
		b, end = binary.AppendUvarint(binary.AppendUvarint(b, uint64(r.First-end)), length), r.End()
	}
	return b
}

// cutRuns reads what appendRuns has written, and returns what follows it.
func cutRuns(b []byte) (digest block.Hash, runs []block.Run, rest []byte, _ error) {
	const mostBlocks = block.MaxVolume / block.Size
	isBad := len(b) < block.HashSize
	rest = b[copy(digest[:], b):]
	number := func(limit uint64) int64 {
		n, length := binary.Uvarint(rest)
		if length <= 0 || n > limit {
			isBad = true
			return 0
		}
		rest = rest[length:]
		return int64(n)
	}
	end := int64(0)
	for range number(block.PerBatch) {
		first, length := end+number(mostBlocks), number(2*mostBlocks+1)
		runs = append(runs, block.Run{First: first, Count: length >> 1, IsZero: length&1 != 0})
		end = first + length>>1
	}
	if isBad {
		return digest, nil, nil, malformed("a list of blocks is cut short, or past the limits")
	}
	if err := block.CheckRuns(runs, 0, mostBlocks); err != nil {
		return digest, nil, nil, malformed("%v", err)
	}
	return digest, runs, rest, nil
}

// A packer makes the payloads of kindBlocks. The hashes do not travel, because they cannot be compressed.
type packer struct {
	encoder *zstd.Encoder
	payload []byte
}

func (p *packer) pack(b *block.Batch) []byte {
	if p.encoder == nil {
		p.encoder = must(zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(batchBytes), zstd.WithEncoderCRC(false),
			zstd.WithLowerEncoderMem(true)))
	}
	p.payload = appendRuns(p.payload[:0], block.Digest(b.Hashes), b.Runs)
	if len(b.Data) > 0 {
		p.payload = p.encoder.EncodeAll(b.Data, p.payload)
	}
	return p.payload
}

// An unpacker reads the payloads of kindBlocks into one batch.
type unpacker struct {
	decoder *zstd.Decoder
	data    []byte
	batch   block.Batch
}

func (u *unpacker) unpack(payload []byte) (*block.Batch, error) {
	if u.decoder == nil {
		u.decoder = must(zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(batchBytes), zstd.WithDecodeAllCapLimit(true)))
		u.data = make([]byte, batchBytes)
	}
	digest, runs, packed, err := cutRuns(payload)
	if err != nil {
		return nil, err
	}
	length := block.WithData(runs) * block.Size
	data, err := u.decoder.DecodeAll(packed, u.data[:0:length])
	switch {
	case err != nil:
		return nil, malformed("the data of %d bytes cannot be unpacked: %v", length, err)
	case len(data) != length || len(runs) == 0:
		return nil, malformed("%d runs of blocks have %d bytes in place of %d", len(runs), len(data), length)
	}
	u.batch.Runs, u.batch.Data = runs, data
	u.batch.Hash()
	if block.Digest(u.batch.Hashes) != digest {
		return nil, errors.New("blocks have changed on their way. Check the memory of both machines, and repeat the command")
	}
	return &u.batch, nil
}

// must is for the constructors of zstd, which fail only for wrong options.
func must[T any](made T, err error) T {
	if err != nil {
		panic(err)
	}
	return made
}
