package witness

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/urbd/urbd/internal/jsonform"
	"github.com/urbd/urbd/internal/witness/link"
	"github.com/urbd/urbd/replication"
)

func awaitNews(t *testing.T, c net.Conn, want link.Status) {
	t.Helper()
	for {
		channel, body, err := link.ReadFrame(c, nil)
		if err != nil {
			t.Fatalf("waiting for %+v: %v", want, err)
		}
		var news link.Status
		if channel == link.Message && jsonform.Unmarshal(body, &news) == nil && news == want {
			return
		}
	}
}

func TestServersHearOfLinksAndOfFailedStores(t *testing.T) {
	r := newRig(t, Config{})
	keys := must(r.Folder.Token("shop")).NewKeys(0, 1)
	alpha, beta := r.link(keys[0], demo(0)), r.link(keys[1], demo(0))
	awaitNews(t, alpha, link.Status{Reaches: 0b11})
	beta.Close()
	awaitNews(t, alpha, link.Status{Reaches: 0b01})

	inTheWay := filepath.Join(r.Folder.ofSite(keys[0].Site), "votes")
	if err := errors.Join(os.RemoveAll(inTheWay), os.WriteFile(inTheWay, nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	r.inside(keys[0], func(v *voter) {
		v.store(replication.StoreVote{Of: replication.OfHighWaterMarks, Data: make([]byte, 48)})
	})
	awaitNews(t, alpha, link.Status{Reaches: 0b01, CannotStore: true})
	os.Remove(inTheWay)
	awaitNews(t, alpha, link.Status{Reaches: 0b01})
}

func TestFolderThatIsGone(t *testing.T) {
	r := newRig(t, Config{})
	if why := r.probe(true); why != "" {
		t.Errorf("a good folder: %s", why)
	}
	os.RemoveAll(string(r.Folder))
	eventually(t, "the trouble", func() bool { return r.FolderTrouble() == "its files are gone" })
}

func TestSitesThatAToolHasLaidOutAnew(t *testing.T) {
	folder := Folder(t.TempDir())
	token := must(folder.Token("shop"))
	for _, layOut := range []func(*jsontext.Value, ...jsontext.Options) error{(*jsontext.Value).Indent, (*jsontext.Value).Compact} {
		text := jsontext.Value(must(os.ReadFile(folder.sitesPath())))
		if err := layOut(&text); err != nil {
			t.Fatal(err)
		}
		os.WriteFile(folder.sitesPath(), bytes.Replace(text, []byte("shop"), []byte("chop"), 1), 0o600)
		if _, err := folder.sites(); err == nil || !strings.Contains(err.Error(), "was edited. Undo an edit") {
			t.Errorf("an edited file: %v", err)
		}
		os.WriteFile(folder.sitesPath(), text, 0o600)
		if got, err := folder.Token("shop"); err != nil || got != token {
			t.Errorf("the token is another one, or: %v", err)
		}
	}
}
