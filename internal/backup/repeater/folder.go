package repeater

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/urbd/urbd/internal/backup"
)

// This file reaches the folder through package backup.

// lookPatience bounds a look, because nothing else does while ssh logs in.
const lookPatience = time.Minute

func look(ctx context.Context, resource string, place backup.Place) (sight, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, lookPatience, errors.New("it has not answered within a minute. Check the network"))
	defer cancel()
	var ssh lastWords
	l, err := place.Look(ctx, &ssh)
	if err != nil || len(l.States) == 0 {
		return sight{isBusy: l.IsBusy}, ssh.explain(err)
	}
	newest := l.States[len(l.States)-1]
	if newest.Resource != resource {
		return sight{}, fmt.Errorf("%s has the backup of %q. Choose another folder", place, newest.Resource)
	}
	return sight{newest: newest.Time, sender: newest.Node, isBusy: l.IsBusy}, nil
}

// send makes a backup, unless another node has been quicker since the last look.
func send(ctx context.Context, o backup.Options, period time.Duration) (backup.Result, error) {
	var ssh lastWords
	o.MinAge, o.Stderr = period/2, &ssh
	r, err := backup.Run(ctx, o)
	if errors.Is(err, backup.ErrBusy) {
		return r, nil
	}
	return r, ssh.explain(err)
}

// lastWords keeps the end of what ssh says, because only that tells a wrong key from a dead link.
type lastWords struct{ text []byte }

func (w *lastWords) Write(b []byte) (int, error) {
	const most = 300
	w.text = append(w.text, b...)
	w.text = w.text[max(len(w.text)-most, 0):]
	return len(b), nil
}

func (w *lastWords) explain(err error) error {
	if err == nil || len(w.text) == 0 {
		return err
	}
	return fmt.Errorf("%w. ssh has said %q", err, strings.Join(strings.Fields(string(w.text)), " "))
}
