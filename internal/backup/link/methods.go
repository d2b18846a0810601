package link

import (
	"context"

	"github.com/urbd/urbd/internal/backup/block"
	"github.com/urbd/urbd/internal/backup/folder"
)

// The methods in this file do what those of the same names in package folder do. They end with the context of NewClient.

// List is folder.List.
func (c *Client) List(path string) (l folder.Listing, err error) {
	if err := c.call(call{Method: "List", Folder: []byte(path)}, waiter{}, &l); err != nil {
		return l, err
	}
	for i := range l.States {
		if err := checkState(&l.States[i]); err != nil {
			return folder.Listing{}, err
		}
	}
	return l, nil
}

func checkState(s *folder.State) error {
	if err := s.Check(); err != nil {
		return malformed("%v", err)
	}
	return nil
}

// NewWriter is folder.NewWriter.
func (c *Client) NewWriter(path string) error {
	if err := c.call(call{Method: "NewWriter", Folder: []byte(path)}, waiter{}, &c.status); err != nil || c.status.Newest == nil {
		return err
	}
	return checkState(c.status.Newest)
}

// Status is that of folder.Writer.
func (c *Client) Status() folder.Status { return c.status }

// Verify is that of folder.Writer.
func (c *Client) Verify(_ context.Context, progress folder.Progress) error {
	return c.call(call{Method: "Verify"}, waiter{progress: progress}, nil)
}

// Begin is that of folder.Writer.
func (c *Client) Begin(q folder.Request) error {
	return c.call(call{Method: "Begin", Request: &q}, waiter{}, nil)
}

// BeginVolume is that of folder.Writer.
func (c *Client) BeginVolume() (stored int64, err error) {
	err = c.call(call{Method: "BeginVolume"}, waiter{}, &stored)
	return stored, err
}

// Compare is that of folder.Writer.
func (c *Client) Compare(runs []block.Run, digest block.Hash) ([]block.Hash, error) {
	answer, err := c.ask(kindCompare, appendRuns(nil, digest, runs), waiter{})
	if err != nil || len(answer) == 0 {
		return nil, err
	}
	hashes := make([]block.Hash, block.WithData(runs))
	if len(answer) != len(hashes)*block.HashSize {
		return nil, malformed("%d bytes are not %d hashes", len(answer), len(hashes))
	}
	block.CopyHashes(hashes, answer)
	return hashes, nil
}

// Put is that of folder.Writer. It does not wait for the server, so a later call may be the one that fails.
func (c *Client) Put(b *block.Batch) error {
	if c.out.send(kindBlocks, c.packer.pack(b)) != nil {
		return c.lost()
	}
	return nil
}

// Commit is that of folder.Writer.
func (c *Client) Commit() (s folder.State, err error) {
	if err := c.call(call{Method: "Commit"}, waiter{}, &s); err != nil {
		return s, err
	}
	return s, checkState(&s)
}

// Prune is that of folder.Writer.
func (c *Client) Prune(progress folder.Progress) (kept int, err error) {
	err = c.call(call{Method: "Prune"}, waiter{progress: progress}, &kept)
	return kept, err
}

// NewReader is folder.NewReader.
func (c *Client) NewReader(path, state string) error {
	if err := c.call(call{Method: "NewReader", Folder: []byte(path), State: state}, waiter{}, &c.state); err != nil {
		return err
	}
	return checkState(&c.state)
}

// State is that of folder.Reader.
func (c *Client) State() folder.State { return c.state }

// Check is that of folder.Reader. The blocks stay on the other machine.
func (c *Client) Check(_ context.Context, progress folder.Progress) error {
	return c.call(call{Method: "Check"}, waiter{progress: progress}, nil)
}

// Read is that of folder.Reader.
func (c *Client) Read(_ context.Context, volume int, take func(*block.Batch) error) error {
	return c.call(call{Method: "Read", Volume: volume}, waiter{take: take}, nil)
}
