package link

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/backup/hangtest"
)

// The server's heartbeats do not keep a client waiting for a disk that hangs.
func TestServerReportsADiskThatHangs(t *testing.T) {
	path := hangtest.Folder(t)
	serverIn, clientOut := pipe(t)
	clientIn, serverOut := pipe(t)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	clientOut.Write(calls(call{Method: "NewReader", Folder: []byte(path)})) // The server finds this call however late the client starts.
	go Serve(serverIn, serverOut, "", 200*time.Millisecond)
	c := NewClient(ctx, clientIn, clientOut, Timeout, func(bool) error { return nil })
	defer c.Close()
	if err := c.NewReader(path, ""); err == nil || !strings.Contains(err.Error(), "disk has not answered") {
		t.Errorf("the client gets: %v", err)
	}
}

// ssh has connected, and the login hangs, as it does with a home folder on a share that is away.
func TestServerThatNeverGreetsIsGivenUp(t *testing.T) {
	_, clientOut := pipe(t)
	clientIn, _ := pipe(t)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	c := NewClient(ctx, clientIn, clientOut, 50*time.Millisecond, func(bool) error { return nil })
	defer c.Close()
	if err := c.NewReader("r0", ""); !errors.Is(err, ErrSilent) {
		t.Errorf("the client gets: %v", err)
	}
}
