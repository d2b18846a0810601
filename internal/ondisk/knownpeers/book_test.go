package knownpeers

import (
	"crypto/ed25519"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/urbd/urbd/internal/statefile"
)

// The loss of the file must not let a peer in without the shared-secret, neither at once nor after the next boot.
func TestMissingFileExcusesNoSecret(t *testing.T) {
	home := statefile.NewHome(newRoots(t), "r0")
	b, err := Open(home)
	must(t, err)
	b.Remember(1, "beta", ed25519.PublicKey("key"))
	must(t, home.Use(statefile.Peers, b.write))
	text, err := os.ReadFile(home.Path(statefile.Peers))
	must(t, err)
	if b.WaivesSecret() || strings.Contains(string(text), "excuses_secret") {
		t.Errorf("the secret is waived: %s", text)
	}
}

func TestFileOf06(t *testing.T) {
	home := statefile.NewHome(newRoots(t), "r0")
	const file = `{"checksum":"0b86ab64","peers":[{"node_id":1,"host":"beta","key":"a2V5"}],"excuses_secret":true}` + "\n"
	must(t, os.MkdirAll(filepath.Dir(home.Path(statefile.Peers)), 0o755))
	must(t, os.WriteFile(home.Path(statefile.Peers), []byte(file), 0o644))
	b, err := Open(home)
	must(t, err)
	if string(b.Known(1, "beta")) != "key" || !b.WaivesSecret() {
		t.Errorf("the book has %+v", b.pages)
	}
}
