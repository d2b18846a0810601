package witness

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/urbd/urbd/internal/notify/notifyfile"
)

func runCommand(t *testing.T, folder Folder, args ...string) (string, error) {
	var out bytes.Buffer
	err := (&Command{Out: &out, Err: &out}).Run(t.Context(), append(args, "--state", string(folder)))
	return out.String(), err
}

func TestTheRunningWitnessSendsTheTestThroughAProxy(t *testing.T) {
	var posts atomic.Int32
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if posts.Add(1) > 1 || r.Host != "hook.invalid" || r.Header.Get("Title") == "" {
			http.Error(w, "no such topic: "+r.URL.Path, http.StatusNotFound)
		}
	}))
	t.Cleanup(proxy.Close)
	files := t.TempDir()
	folder := Folder(filepath.Join(files, strings.Repeat("long", 30))) // Its socket does not fit into an address.
	must(folder.Token("shop"))
	must(0, os.WriteFile(files+"/url", []byte("http://hook.invalid/s3cr3t\n"), 0o600))
	must(0, os.WriteFile(files+"/proxy", []byte(proxy.URL), 0o600))
	r := must(Open(Config{Folder: folder}))

	out := must(runCommand(t, folder, "notify", "--url-file", files+"/url", "--proxy-file", files+"/proxy", "--format", "ntfy"))
	if !strings.Contains(out, "The URL gets the format ntfy, through a proxy.") || must(notifyfile.Read(folder.settingsPath())).Proxy != proxy.URL {
		t.Errorf("the command says %q", out)
	}
	if out, err := runCommand(t, folder, "notify", "test"); err != nil || out != "A test was sent to the URL.\n" || posts.Load() != 1 {
		t.Errorf("the test says %q, %v", out, err)
	}
	if _, err := runCommand(t, folder, "notify", "test"); err == nil || !strings.HasSuffix(err.Error(), "404 Not Found: no such topic: /***") {
		t.Errorf("a refused test: %v", err)
	}
	r.Close()
	if _, err := runCommand(t, folder, "notify", "test"); err == nil || posts.Load() != 2 || exists(folder.socketPath()) {
		t.Errorf("the command has sent the test itself, or the socket is left: %v", err)
	}
}

func TestListTellsALostResourceFromItsSuccessor(t *testing.T) {
	folder := Folder(t.TempDir())
	token := must(folder.Token("shop"))
	lost, successor := token.NewKeys(0)[0], token.NewKeys(0)[0]
	r := newRig(t, Config{Folder: folder})
	r.link(lost, demo(0))
	r.stop()
	r = newRig(t, Config{Folder: folder})
	r.link(successor, demo(0))
	says := func(patterns ...string) {
		t.Helper()
		list := must(runCommand(t, folder, "list"))
		for _, pattern := range patterns {
			if !regexp.MustCompile(pattern).MatchString(list) {
				t.Errorf("%q is not in:\n%s", pattern, list)
			}
		}
	}
	says(lost.Resource.String()+` has 0 of its \d servers connected`, successor.Resource.String()+` has 1 of its \d servers connected`)
	r.stop()
	says(lost.Resource.String() + ` was last changed on 2\d\d\d-`)
}
