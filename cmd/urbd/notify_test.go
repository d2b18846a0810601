package main

import (
	"net"
	"path/filepath"
	"testing"
)

// A daemon that hands over goes on only when its supervisor has heard of the successor.
func TestBarrier(t *testing.T) {
	path := filepath.Join(t.TempDir(), "s")
	socket, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	t.Setenv("NOTIFY_SOCKET", path)
	notices := make(chan string, 2)
	go readNotices(socket, notices)
	if err := notify("MAINPID=7"); err != nil {
		t.Fatal(err)
	}
	if err := notifyDone(); err != nil {
		t.Fatal(err)
	}
	if len(notices) == 0 || <-notices != "MAINPID=7" {
		t.Error("the barrier has passed before the notice was read")
	}
}
