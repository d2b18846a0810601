package witness

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/notify/sender"
)

func TestMessagesOfADarkSiteAndALostFolder(t *testing.T) {
	subjects := make(chan string, 100)
	hook := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var m sender.Message
		_ = json.NewDecoder(r.Body).Decode(&m) // An empty subject fails the test.
		subjects <- m.Subject
	}))
	t.Cleanup(hook.Close)
	expect := func(want string) {
		t.Helper()
		select {
		case got := <-subjects:
			if !strings.HasSuffix(got, ": "+want) {
				t.Fatalf("got %q, want %q", got, want)
			}
		case <-time.After(timeout):
			t.Fatalf("no message says %q", want)
		}
	}
	folder, urlFile := Folder(t.TempDir()+"/state"), t.TempDir()+"/url"
	command := func(args ...string) (string, error) {
		var out bytes.Buffer
		err := (&Command{Out: &out, Err: &out}).Run(t.Context(), append(args, "--state", string(folder)))
		return out.String(), err
	}
	key := must(folder.Token("shop")).NewKeys(0)[0]
	must(folder.Token("unused"))
	first := newRig(t, Config{Folder: folder})
	first.link(key, demo(0))
	first.stop()

	must(0, os.WriteFile(urlFile, []byte(hook.URL+"/s3cr3t\n"), 0o600))
	for _, args := range [][]string{{"notify", "test"}, {"notify", "of"}, {"notify", "off", "--mail", "root"}, {"list", "--mail", "root"}, {"notify", "--url-file", hook.URL}} {
		if _, err := command(args...); err == nil {
			t.Errorf("%q is not refused", args)
		}
	}
	if out := must(command("notify", "--url-file", urlFile)); !strings.Contains(out, "sends messages to the URL") || strings.Contains(out, "s3cr3t") {
		t.Errorf("the command says %q", out)
	}
	if _, err := command("notify", "test"); err == nil || !strings.Contains(err.Error(), "the witness does not answer") {
		t.Errorf("a test without a witness: %v", err)
	}

	r := newRig(t, Config{Folder: folder, MessagePeriod: 10 * time.Millisecond})
	expect("CRITICAL: site-dark (shop)")
	r.link(key, demo(0))
	expect("ended: site-dark (shop)")
	must(command("notify", "test"))
	expect("test")

	must(0, os.WriteFile(urlFile, []byte(hook.URL+"/other\n"), 0o600))
	must(command("notify", "--url-file", urlFile))
	expect("test")

	must(0, os.Rename(string(folder), string(folder)+".lost"))
	expect("WARNING: witness-folder")
}
