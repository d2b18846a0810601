package link

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/release"
)

// These texts were stored by release 0.5, and have to go on meaning the same.
const (
	storedToken = "urbdw1rqlb3ed74vkvjn3stzsoj4ymls4q3bie7m5zeuvws6ony"
	storedKey   = "w1rqlb3ed74vkviaicamcakbqhbaaubzsz22t2tdzyfqqusmcnnogsblarmp4q"
)

func TestTokensAndKeys(t *testing.T) {
	token, err := ParseToken(" " + storedToken + "\r\n")
	key := token.Key(Number{1, 2, 3, 4, 5, 6, 7, 8}, 1)
	if err != nil || token.String() != storedToken || key.String() != storedKey || len(storedKey) > 63 {
		t.Fatalf("%v, %v: %v", token, key, err)
	}
	if read, err := ParseKey(storedKey); err != nil || read != key || !read.IsOf(token) || read.IsOf(NewToken()) {
		t.Errorf("%v: %v", read, err)
	}
	if keys := token.NewKeys(0, 1); keys[0].secret == keys[1].secret || keys[0].Sibling(token, 1) != keys[1] || keys[0].Resource == token.NewKeys(0)[0].Resource {
		t.Errorf("the keys of a new resource: %v", keys)
	}
	for i := range storedToken {
		for _, wrong := range []string{storedToken[:i], storedToken[:i] + string(storedToken[i]^1) + storedToken[i+1:]} {
			if _, err := ParseToken(wrong); err == nil {
				t.Errorf("%s counts as a token", wrong)
			}
		}
	}
	for _, wrong := range []string{"", storedToken, "the secret of the resource", storedKey + "a"} {
		if _, err := ParseKey(wrong); err == nil || wrong != "" && strings.Contains(err.Error(), wrong) {
			t.Errorf("%q as a key: %v", wrong, err)
		}
	}
}

func TestReadToken(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	for text, isGood := range map[string]bool{storedToken: true, "\ufeff" + storedToken + "\r\n": true, "token: " + storedToken + "\n": true,
		"": false, storedKey: false, strings.Repeat(" ", 5000) + storedToken: false} {
		os.WriteFile(file, []byte(text), 0o600)
		if token, err := ReadToken(file); (err == nil) != isGood || isGood && token.String() != storedToken {
			t.Errorf("%.80q: %v", text, err)
		}
	}
}

func TestParseAddress(t *testing.T) {
	for text, want := range map[string]string{"far": "far:7788", "far.example.org:443": "far.example.org:443", "192.0.2.9": "192.0.2.9:7788",
		"2001:db8::9": "[2001:db8::9]:7788", "[2001:db8::9]": "[2001:db8::9]:7788", "[fe80::1%eth0]:1": "[fe80::1%eth0]:1", "calls": Calls,
		"": "", ":7788": "", "far:0": "", "far:65536": "", "far:": "", `far"; x`: "", "https://far": "", `[fe80::1%"]:1`: ""} {
		if got, err := ParseAddress(text); got != want || (err == nil) != (want != "") {
			t.Errorf("%q: %q, %v", text, got, err)
		}
	}
}

func TestLargestDescriptionFitsAFrame(t *testing.T) {
	long := strings.Repeat("\x01", 63)
	r := Resource{Name: strings.Repeat("\x01", 255), Witness: 0, Servers: 1<<32 - 2,
		Net: Net{Protocol: 3, Timeout: 1, PingInt: 1, PingTimeout: 1, IntegrityAlg: long, VerifyAlg: long, CsumsAlg: long}}
	for v := range uint16(MaxVolumes) {
		r.Volumes = append(r.Volumes, Volume{60000 + v, 1<<32 - 1, 1<<32 - 1})
	}
	if err := r.Check(1); err != nil || len(MessageFrame(Hello{Resource: &r})) > MaxBody {
		t.Error(err)
	}
}

// listen serves each caller on loopback, and returns the address.
func listen(t *testing.T, serve func(net.Conn)) string {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	go func() {
		for c, err := ln.Accept(); err == nil; c, err = ln.Accept() {
			go func() {
				defer c.Close()
				serve(c)
			}()
		}
	}()
	return ln.Addr().String()
}

func TestServerTellsImpostorsNothing(t *testing.T) {
	for name, c := range map[string]struct {
		serve func(net.Conn)
		want  error
	}{
		"another program": {func(c net.Conn) { io.WriteString(c, "SSH-2.0\r\n") }, ErrNoWitness},
		"another witness": {func(c net.Conn) { Reject(c) }, ErrUnknownToken},
		"another key":     {func(c net.Conn) { AuthenticateCaller(c, NewToken().NewKeys(0)[0]) }, ErrUnknownToken},
		"a long handshake": {func(c net.Conn) {
			c.Write(append([]byte{siteIsKnown, 22, 3, 3, 0x40, 0}, make([]byte, 0x4000)...))
		}, errHandshakeTooLong},
	} {
		address := listen(t, func(conn net.Conn) {
			ReadID(conn)
			c.serve(conn)
			io.Copy(io.Discard, conn)
		})
		if err := Check(t.Context(), address, NewToken()); !errors.Is(err, c.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// overheard is a connection whose reads are copied.
type overheard struct {
	net.Conn
	copy *bytes.Buffer
}

func (c overheard) Read(b []byte) (int, error) { return io.TeeReader(c.Conn, c.copy).Read(b) }

// A link carries both streams and a new description, shows none of them on the wire, and delivers the owner's last bytes.
// Silent callers do not hold it up.
func TestLink(t *testing.T) {
	key, heard := NewToken().NewKeys(0)[0], make(chan string, 10)
	var wire bytes.Buffer
	address := listen(t, func(c net.Conn) {
		defer close(heard)
		ReadID(overheard{c, &wire})
		secure, err := AuthenticateCaller(overheard{c, &wire}, key)
		if err != nil || ReadMessage(secure, new(Hello)) != nil {
			return
		}
		secure.Write(AppendFrame(MessageFrame(Welcome{Release: release.Level06}), Control, []byte("answer")))
		for channel, body, err := ReadFrame(secure, nil); err == nil; channel, body, err = ReadFrame(secure, nil) {
			heard <- fmt.Sprintf("%d %.20s", channel, body)
		}
	})
	calls := make(chan net.Conn, 2*maxCalls)
	for range cap(calls) {
		silent, _ := net.Pipe()
		calls <- silent
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	l, err := Dial(ctx, Params{Address: address, Key: key, Resource: &Resource{Name: "payroll"}, Calls: calls, OnError: func(err error) { t.Error(err) }})
	if err != nil || l.Release != release.Level06 {
		t.Fatalf("%+v: %v", l, err)
	}
	expect := func(want string) {
		t.Helper()
		if got := <-heard; got != want {
			t.Errorf("the witness has heard %q, and not %q", got, want)
		}
	}
	data, control := os.NewFile(uintptr(l.Data), "data"), os.NewFile(uintptr(l.Control), "control")
	if answer, err := io.ReadAll(io.LimitReader(control, 6)); string(answer) != "answer" {
		t.Errorf("%q: %v", answer, err)
	}
	l.Describe(&Resource{Name: "payroll"})
	control.WriteString("control")
	expect("1 control")
	l.Describe(&Resource{Name: "payroll-2"})
	expect(`2 {"name":"payroll-2",`)
	data.WriteString("last words")
	data.Close()
	control.Close()
	expect("0 last words")
	expect("")
	for _, private := range []string{"payroll", "last words", string(key.secret[:])} {
		if strings.Contains(wire.String(), private) {
			t.Errorf("%q is on the wire", private)
		}
	}
}
