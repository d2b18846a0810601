package view

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/unixsock"
	"github.com/urbd/urbd/internal/view/protocol"
	"github.com/urbd/urbd/replication/engine/grains"
)

// DefaultScratch is the folder of the scratch file if the options name none.
const DefaultScratch = "/var/tmp"

// answerTimeout is how long the daemon may take for an answer.
const answerTimeout = 90 * time.Second

// Open asks the daemon of this machine for a view. URBD_RUN_DIR names its run directory, if that is not /run/urbd.
func Open(o Options) (Source, error) {
	v, err := open(o)
	if err != nil {
		return nil, fmt.Errorf("open a view of %s: %w", o.Resource, err)
	}
	return v, nil
}

func open(o Options) (*frozen, error) {
	room, err := newRoom(cmp.Or(o.Scratch, DefaultScratch), o.ScratchLimit)
	if err != nil {
		return nil, err
	}
	conn, err := dial()
	if err != nil {
		return nil, err
	}
	f := &frozen{resource: o.Resource, conn: conn, broken: make(chan struct{}), received: make(chan struct{}), readsOnce: o.Once, givesWay: o.Once || o.GivesWay}
	in, err := f.greet(o, room)
	if err != nil {
		return nil, errors.Join(err, conn.Close(), f.closeFiles())
	}
	f.throttle.keepsUp, f.throttle.isUrgent, f.throttle.cpuTime = o.KeepsUp, o.IsUrgent, cpuTime
	f.throttle.begin()
	go f.receive(in)
	return f, nil
}

func dial() (*net.UnixConn, error) {
	dir := os.Getenv("URBD_RUN_DIR")
	if dir == "" || dir == "none" {
		dir = folders.Run
	}
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: filepath.Join(dir, protocol.Socket), Net: "unix"})
	switch {
	case errors.Is(err, fs.ErrPermission):
		return nil, errors.New("only root may do that")
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, unix.ECONNREFUSED):
		return nil, errors.New("no daemon serves views here. Start urbd")
	}
	return conn, err
}

// reportUnreadable tells the daemon of a range that its disk has failed to read, and waits until that is repaired.
func reportUnreadable(resource string, at protocol.Range, timeout time.Duration) error {
	_, err := ask(protocol.Request{Resource: resource, Unreadable: &at}, timeout)
	return err
}

// ask sends a request that opens no view. It returns a refusal as an error.
func ask(request protocol.Request, timeout time.Duration) (answer protocol.Answer, _ error) {
	conn, err := dial()
	if err != nil {
		return answer, err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(timeout)) // It fails only on a closed connection.
	if err := protocol.SendRequest(conn, request); err != nil {
		return answer, err
	}
	in := bufio.NewReaderSize(conn, protocol.MaxMessage)
	if _, err = in.ReadSlice(protocol.NoMoreDisks); err == nil {
		answer, err = protocol.ReceiveAnswer(in)
	}
	if err == nil && answer.Refusal != "" {
		err = errors.New(answer.Refusal)
	}
	return answer, err
}

// greet sends the request, and takes all of the answer.
func (f *frozen) greet(o Options, room *room) (*bufio.Reader, error) {
	_ = f.conn.SetDeadline(time.Now().Add(answerTimeout)) // It fails only on a closed connection.
	err := protocol.SendRequest(f.conn, protocol.Request{Resource: o.Resource, Follower: o.Follower, Since: o.Since,
		Once: o.Once, Force: o.Force})
	if err == nil {
		err = f.takeDisks()
	}
	if err != nil {
		return nil, fmt.Errorf("the daemon does not answer: %w", err)
	}
	in := bufio.NewReaderSize(f.conn, protocol.MaxMessage)
	answer, err := protocol.ReceiveAnswer(in)
	switch {
	case err != nil:
		return nil, err
	case answer.Refusal != "":
		return nil, errors.New(answer.Refusal)
	case len(answer.Volumes) != len(f.volumes):
		return nil, fmt.Errorf("the daemon has sent %d disks for %d volumes", len(f.volumes), len(answer.Volumes))
	}
	f.info = Info{Time: answer.Time, Mark: answer.Mark, HasQuorum: answer.HasQuorum, Disputed: map[int][]Range{}}
	for _, p := range answer.Disputed {
		f.info.Disputed[p.Volume] = append(f.info.Disputed[p.Volume], Range{p.Offset, p.Length})
	}
	for i, said := range answer.Volumes {
		v := f.volumes[i]
		v.number, v.size, v.generations, v.hasChecksums = said.Number, said.Size, generationsOf(said), said.HasChecksums
		v.scratch = &scratch{room: room, kept: grains.New(said.Size)}
		if said.HasChanges {
			if v.changes, err = grains.Read(in, said.Size); err != nil {
				return nil, fmt.Errorf("the daemon has not sent what has changed: %w", err)
			}
		}
	}
	return in, f.conn.SetDeadline(time.Time{})
}

func (f *frozen) takeDisks() error {
	for {
		var marker [1]byte
		rights := make([]byte, unix.CmsgSpace(4))
		_, n, _, _, err := f.conn.ReadMsgUnix(marker[:], rights)
		if err != nil || marker[0] == protocol.NoMoreDisks {
			return err
		}
		fds := unixsock.Descriptors(rights[:n])
		if len(fds) != 1 {
			return errors.New("a disk has not arrived. This process may have too many open files")
		}
		f.volumes = append(f.volumes, &volume{view: f, index: uint16(len(f.volumes)), disk: os.NewFile(uintptr(fds[0]), "disk")})
	}
}
