package provision

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/atomicfile"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/backup/restore"
	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/kept"
	"github.com/urbd/urbd/internal/service/servicefile"
)

// This file has both sides of the steps that a new start adds. The blocks of the state go through the agent's session if
// the command is not typed on a node with a disk, so the nodes need no way to the folder.

const (
	stepService step = "service" // writes the file of a service, which is stopped
	stepPrimary step = "primary" // promotes a node of a resource that has data
	stepRestore step = "restore" // does what a restore.Destination is asked for, or just looks
	stepRoom    step = "room"    // gives the volumes more of their disks
)

type startRequest struct {
	IsTrial bool                 `json:"IsTrial"` // stepService, stepRoom: nothing is changed.
	Service *servicefile.Service `json:"Service,omitempty"`
	Needs   map[int]uint64       `json:"Needs,omitempty"` // stepRoom: the bytes of each volume

	// stepRestore has at most one of these.
	Remember   *control.Restore `json:"Remember,omitempty"`
	Open       []model.Volume   `json:"Open,omitempty"`
	Write      *writeRequest    `json:"Write,omitempty"`
	NotesStart bool             `json:"NotesStart,omitzero"` // The node notes that it has neither a backup nor messages yet.
}

type writeRequest struct {
	Target   int     `json:"Target"` // an index into Open
	Pieces   []piece `json:"Pieces"`
	Finishes bool    `json:"Finishes"`
	Closes   bool    `json:"Closes"`
}

// A piece has either data or zeroes.
type piece struct {
	Offset int64  `json:"Offset"`
	Data   []byte `json:"Data,omitempty"`
	Zeroes int64  `json:"Zeroes,omitempty"`
}

type startReply struct {
	IsPrimary    bool            `json:"IsPrimary"`
	HasGoodDisks bool            `json:"HasGoodDisks"`
	Last         control.Restore `json:"Last"`
	Notes        []string        `json:"Notes"` // stepRoom: a sentence for each disk that is changed
}

// farResource is a restore.Destination behind an agent.
type farResource struct {
	member *member
	last   control.Restore
}

func (r *farResource) ask(q startRequest) error {
	reply, err := r.member.ask(request{Step: stepRestore, Start: &q})
	if err == nil {
		r.last = reply.Start.Last
	}
	return err
}

func (r *farResource) Last() control.Restore { return r.last }

func (r *farResource) IsInPlace() bool { return true }

func (r *farResource) Remember(_ context.Context, next control.Restore) error {
	return r.ask(startRequest{Remember: &next})
}

func (r *farResource) Open(_ context.Context, volumes []model.Volume) (targets []restore.Target, _ error) {
	if err := r.ask(startRequest{Open: volumes}); err != nil {
		return nil, err
	}
	for i := range volumes {
		targets = append(targets, &farTarget{to: r, next: writeRequest{Target: i}})
	}
	return targets, nil
}

// bytesPerRequest is large enough for the round trips not to count.
const bytesPerRequest = 4 << 20

// farTarget gathers pieces into requests.
type farTarget struct {
	to    *farResource
	next  writeRequest
	bytes int64
}

func (t *farTarget) add(p piece) error {
	t.next.Pieces = append(t.next.Pieces, p)
	if t.bytes += int64(len(p.Data)) + p.Zeroes; t.bytes < bytesPerRequest {
		return nil
	}
	return t.send()
}

func (t *farTarget) send() error {
	q := t.next
	t.next, t.bytes = writeRequest{Target: q.Target}, 0
	return t.to.ask(startRequest{Write: &q})
}

func (t *farTarget) Write(data []byte, offset int64) error {
	return t.add(piece{Offset: offset, Data: slices.Clone(data)})
}

func (t *farTarget) Zero(offset, length int64) error {
	return t.add(piece{Offset: offset, Zeroes: length})
}

func (t *farTarget) Finish() error {
	t.next.Finishes = true
	return t.send()
}

func (t *farTarget) Close() error {
	t.next = writeRequest{Target: t.next.Target, Closes: true}
	return t.send()
}

// doStart is the agent's side.
func (a *agent) doStart(s step, q *startRequest, r *startReply) (err error) {
	switch s {
	case stepService:
		return a.leaveService(q)
	case stepRestore:
		return a.restore(q, r)
	case stepRoom:
		r.Notes, err = a.makeRoom(q)
		return err
	}
	return fmt.Errorf("the step %q is unknown", s)
}

// leaveService writes only the service's file. systemd hears of it when the service is resumed, so no unit that runs here
// is touched.
func (a *agent) leaveService(q *startRequest) error {
	name := a.job.Resource
	if !a.survey.Systemd {
		return errors.New("this node does not run systemd. Use a cluster manager instead")
	}
	for _, other := range servicefile.Resources() {
		if theirs, _ := servicefile.Read(other); other != name && theirs != nil && theirs.SharesAPart(q.Service) {
			return fmt.Errorf("a part of it belongs to the service of %s. Choose other folders, addresses and units", other)
		}
	}
	if err := q.Service.Check(); err != nil || q.IsTrial || servicefile.Exists(name) {
		return err
	}
	return servicefile.Write(name, q.Service.InMode(servicefile.Stopped))
}

func (a *agent) restore(q *startRequest, r *startReply) (err error) {
	ctx := context.Background()
	if a.restored == nil {
		if a.restored, err = restore.FindResource(a.job.Resource, os.Stderr); err != nil {
			return err
		}
	}
	switch {
	case q.Remember != nil:
		err = a.restored.Remember(ctx, *q.Remember)
	case q.Open != nil:
		a.targets, err = a.restored.Open(ctx, q.Open)
	case q.NotesStart:
		err = errors.Join(atomicfile.Publish(kept.BackupDue.Path(folders.VarLib, a.job.Resource), nil),
			atomicfile.Publish(kept.MessagesDue.Path(folders.VarLib, a.job.Resource), nil))
	case q.Write != nil:
		err = a.write(q.Write)
	default:
		var now *control.Resource
		if now, err = a.running(); err == nil {
			r.IsPrimary = now.Info.Role == genl.RolePrimary
			r.HasGoodDisks = !slices.ContainsFunc(now.Devices, func(d control.Device) bool { return d.Info.DiskState != genl.UpToDate })
		}
	}
	r.Last = a.restored.Last()
	return err
}

func (a *agent) write(q *writeRequest) (err error) {
	if q.Target < 0 || q.Target >= len(a.targets) {
		return errors.New("the volume has not been opened. Install the same release of urbd on all nodes")
	}
	t := a.targets[q.Target]
	for _, p := range q.Pieces {
		if p.Zeroes > 0 {
			err = t.Zero(p.Offset, p.Zeroes)
		} else {
			err = t.Write(p.Data, p.Offset)
		}
		if err != nil {
			return err
		}
	}
	switch {
	case q.Finishes:
		return t.Finish()
	case q.Closes:
		return t.Close()
	}
	return nil
}

// runSoon repeats a command of urbdadm about the resource, which the daemon refuses while nodes that have just met compare
// their disks.
func (a *agent) runSoon(command string) error { return a.retry(command, a.job.Resource) }

// retry runs urbdadm until it succeeds, or for as long as a connection may take.
func (a *agent) retry(args ...string) error {
	for deadline := time.Now().Add(connectLimit); ; time.Sleep(pollPeriod) {
		if err := run(a.self, args...); err == nil || time.Now().After(deadline) {
			return err
		}
	}
}
