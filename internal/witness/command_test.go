package witness

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rs/zerolog"
)

func TestCommands(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "new", "state")
	run := func(args ...string) (string, error) {
		var out bytes.Buffer
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		c := Command{Out: &out, Err: &out, Ready: cancel, NewLog: func(string, string) (zerolog.Logger, error) { return zerolog.Nop(), nil }}
		err := c.Run(ctx, append(args, "--state", dir, "--listen", "127.0.0.1:0"))
		return out.String(), err
	}
	refused := func(want string, args ...string) {
		t.Helper()
		if _, err := run(args...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v", args, err)
		}
	}
	refused("not the folder of a witness", "list")
	refused("no command", "tokens", "shop")
	refused("one site", "token")
	refused("--site-limit", "--site-limit", "0")
	refused("no name for a site", "token", "../shop")
	if _, err := os.Stat(dir); err == nil {
		t.Error("a command that was refused has made the folder")
	}

	if first, again := must(run()), must(run()); first != "token: "+must(run("token", "default")) || again != "" {
		t.Errorf("the first start prints %q, and the second %q", first, again)
	}
	for _, path := range []string{dir, Folder(dir).sitesPath()} {
		if mode := must(os.Stat(path)).Mode(); mode&0o077 != 0 {
			t.Errorf("%s has the mode %v", path, mode)
		}
	}
	refused("no site", "revoke", "shop")
	refused("no HOST:PORT", "call", "default", "alpha")
	must(run("call", "default", "alpha:7789", "[2001:db8::2]:7789"))
	if list := must(run("list")); !strings.Contains(list, "dials alpha:7789, [2001:db8::2]:7789.") {
		t.Errorf("list:\n%s", list)
	}
	must(run("call", "default"))
	must(run("revoke", "default"))
	if printed := must(run()); printed != "" {
		t.Errorf("a witness without sites has made one: %q", printed)
	}
}

func TestTokenMakesNoFolderThatNobodyHasNamed(t *testing.T) {
	c := Command{folder: Folder(filepath.Join(t.TempDir(), "default"))}
	if err := c.runVerb([]string{"token", "default"}); err == nil || !strings.Contains(err.Error(), "as the user who has started it") || exists(string(c.folder)) {
		t.Errorf("token: %v", err)
	}
}

func TestDefaultFolder(t *testing.T) {
	there, alsoThere := t.TempDir(), t.TempDir()
	missing, alsoMissing := filepath.Join(there, "a"), filepath.Join(there, "b")
	for _, c := range []struct{ systems, users, want string }{
		{there, alsoThere, alsoThere}, {there, missing, there}, {missing, alsoMissing, alsoMissing}, {missing, "", missing},
	} {
		if got := defaultFolder(c.systems, c.users); got != c.want {
			t.Errorf("%+v: %s", c, got)
		}
	}
}
