package link

import (
	"context"

	"github.com/urbd/urbd/internal/backup/block"
	"github.com/urbd/urbd/internal/backup/model"
)

// The methods in this file do what those of the same names in package folder do. They end with the context of NewClient.

// Do runs folder.Do on the server.
func (c *Client) Do(path string, o model.Operation, progress model.Progress) (out model.Outcome, err error) {
	err = c.call(call{Method: "List", Folder: []byte(path), Operation: o}, waiter{progress: progress}, &out)
	if err != nil {
		return model.Outcome{}, err
	}
	for i := range out.Backups {
		if err := checkBackup(&out.Backups[i]); err != nil {
			return model.Outcome{}, err
		}
	}
	return out, nil
}

func checkBackup(s *model.Backup) error {
	if err := s.Check(); err != nil {
		return malformed("%v", err)
	}
	s.Damage = printable(s.Damage)
	for i := range s.Pins {
		s.Pins[i] = printable(s.Pins[i])
	}
	return nil
}

// OpenWriter runs folder.OpenWriter on the server.
func (c *Client) OpenWriter(path, known string) error {
	err := c.call(call{Method: "NewWriter", Folder: []byte(path), Known: known}, waiter{}, &c.status)
	if err != nil || c.status.Newest == nil {
		return err
	}
	return checkBackup(c.status.Newest)
}

// Alive records progress, which the next heartbeat reports to the server.
func (c *Client) Alive() error {
	c.steps.Add(1)
	return nil
}

// Status returns the folder's status as OpenWriter has received it.
func (c *Client) Status() model.Status { return c.status }

// Verify runs folder.Writer.Verify on the server.
func (c *Client) Verify(_ context.Context, progress model.Progress) error {
	return c.call(call{Method: "Verify"}, waiter{progress: progress}, nil)
}

// Begin runs folder.Writer.Begin on the server.
func (c *Client) Begin(_ context.Context, q model.Request, progress model.Progress) error {
	if err := q.CheckAttachments(); err != nil {
		return err
	}
	return c.call(call{Method: "Begin", Request: &q}, waiter{progress: progress}, nil)
}

// BeginVolume runs folder.Writer.BeginVolume on the server.
func (c *Client) BeginVolume() (stored int64, err error) {
	err = c.call(call{Method: "BeginVolume"}, waiter{}, &stored)
	return stored, err
}

// Compare runs folder.Writer.Compare on the server.
func (c *Client) Compare(runs []block.Run, digest block.Hash) ([]block.Hash, error) {
	answer, err := c.ask(kindCompare, appendRuns(nil, digest, runs), waiter{})
	if err != nil {
		return nil, err
	}
	return hashesIn(answer, runs)
}

// hashesIn reads the answer to a comparison.
func hashesIn(answer []byte, runs []block.Run) ([]block.Hash, error) {
	if len(answer) == 0 {
		return nil, nil
	}
	hashes := make([]block.Hash, block.WithData(runs))
	if len(answer) != len(hashes)*block.HashSize {
		return nil, malformed("%d bytes are not %d hashes", len(answer), len(hashes))
	}
	block.CopyHashes(hashes, answer)
	return hashes, nil
}

// Put sends blocks to folder.Writer.Put. It does not wait for the server, so a later call may report its failure.
func (c *Client) Put(b *block.Batch) error {
	if c.out.send(kindBlocks, c.packer.pack(b)) != nil {
		return c.lost()
	}
	return nil
}

// Commit runs folder.Writer.Commit on the server.
func (c *Client) Commit() (s model.Backup, err error) {
	if err := c.call(call{Method: "Commit"}, waiter{}, &s); err != nil {
		return s, err
	}
	return s, checkBackup(&s)
}

// Prune runs folder.Writer.Prune on the server.
func (c *Client) Prune(_ context.Context, progress model.Progress) (p model.Pruned, err error) {
	err = c.call(call{Method: "ReadBackAndPrune"}, waiter{progress: progress}, &p)
	p.Damage = printable(p.Damage)
	for i := range p.Damaged {
		p.Damaged[i] = printable(p.Damaged[i])
	}
	return p, err
}

// NewReader runs folder.NewReader on the server.
func (c *Client) NewReader(path, backup string) error {
	if err := c.call(call{Method: "NewReader", Folder: []byte(path), Backup: backup}, waiter{}, &c.backup); err != nil {
		return err
	}
	return checkBackup(&c.backup)
}

// Backup describes the backup that NewReader has opened.
func (c *Client) Backup() model.Backup { return c.backup }

// Attachments runs folder.Reader.Attachments on the server.
func (c *Client) Attachments() (files map[string][]byte, err error) {
	if c.backup.Attached > 0 {
		err = c.call(call{Method: "Attachments"}, waiter{}, &files)
	}
	return files, err
}

// Check runs folder.Reader.Check on the server. The blocks stay on that machine.
func (c *Client) Check(_ context.Context, progress model.Progress) error {
	return c.call(call{Method: "Check"}, waiter{progress: progress}, nil)
}

// Read runs folder.Reader.Read on the server.
func (c *Client) Read(_ context.Context, volume int, take func(*block.Batch) error) error {
	return c.call(call{Method: "Read", Volume: volume}, waiter{take: take}, nil)
}

// Extent runs folder.Reader.Extent on the server.
func (c *Client) Extent(_ context.Context, volume int, run block.Run) (part block.Run, err error) {
	if err := c.call(call{Method: "Extent", Volume: volume, Run: run}, waiter{}, &part); err != nil {
		return part, err
	}
	if part.First != run.First || part.Count <= 0 || part.Count > run.Count {
		return part, malformed("%d blocks from block %d on are no part of those that were asked for", part.Count, part.First)
	}
	return part, nil
}

// ReadRuns runs folder.Reader.ReadRuns on the server.
func (c *Client) ReadRuns(_ context.Context, volume int, runs []block.Run, take func(*block.Batch) error) error {
	q := call{Method: "ReadRuns", Volume: volume, Runs: runs}
	if take == nil {
		q.Method = "CheckRuns"
	} else if len(runs) == 1 {
		q = call{Method: "ReadRange", Volume: volume, Run: runs[0]}
	}
	return c.call(q, waiter{take: take}, nil)
}

// HashesOf runs folder.Reader.HashesOf on the server.
func (c *Client) HashesOf(_ context.Context, volume int, runs []block.Run, digest block.Hash) ([]block.Hash, error) {
	var answer []byte
	err := c.call(call{Method: "HashesOf", Volume: volume, Runs: runs, Digest: digest}, waiter{}, &answer)
	if err != nil {
		return nil, err
	}
	return hashesIn(answer, runs)
}

// DifferencesTo runs folder.Reader.DifferencesTo on the server.
func (c *Client) DifferencesTo(_ context.Context, volume int, base string, found func(block.Run) error) error {
	take := func(b *block.Batch) error {
		return b.Each(func(r block.Run, _ []byte, _ []block.Hash) error { return found(r) })
	}
	return c.call(call{Method: "DifferencesTo", Volume: volume, Backup: base}, waiter{take: take}, nil)
}
