package backup

import (
	"bytes"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/urbd/urbd/internal/backup/farcopy"
	"github.com/urbd/urbd/internal/jsonform"
)

func writeFiles(t *testing.T, files map[string]string) {
	for name, text := range files {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func TestEnvFileMayNameTheRepositoryAndThePassword(t *testing.T) {
	const command = "RESTIC_PASSWORD_COMMAND=pass show r0"
	for name, c := range map[string]struct {
		env, passwordFile string
		remembered, want  farcopy.Keys
	}{
		"a password":             {env: "export RESTIC_REPOSITORY=/other\nexport RESTIC_PASSWORD='a b '\nA=1", want: farcopy.Keys{Password: "a b ", Env: []string{"A=1"}}},
		"a password file":        {env: "RESTIC_PASSWORD=a\nRESTIC_PASSWORD_FILE=first", want: farcopy.Keys{Password: "one"}},
		"an empty name":          {env: "RESTIC_PASSWORD=a\nRESTIC_PASSWORD_FILE=", want: farcopy.Keys{Password: "a"}},
		"a command":              {env: "RESTIC_PASSWORD_COMMAND='pass show r0'", remembered: farcopy.Keys{Password: "old"}, want: farcopy.Keys{Env: []string{command}}},
		"the option wins":        {env: "RESTIC_PASSWORD_FILE=absent\nRESTIC_PASSWORD=$(pass r0)\nRESTIC_PASSWORD_COMMAND=x", passwordFile: "first", want: farcopy.Keys{Password: "one"}},
		"new keys of the store":  {env: "A=2", remembered: farcopy.Keys{Env: []string{"A=1", command}}, want: farcopy.Keys{Env: []string{"A=2", command}}},
		"a new password":         {passwordFile: "first", remembered: farcopy.Keys{Env: []string{"A=1", command}}, want: farcopy.Keys{Password: "one", Env: []string{"A=1"}}},
		"a computed repository":  {env: "RESTIC_REPOSITORY=/srv/$(hostname)\nRESTIC_PASSWORD=a", want: farcopy.Keys{Password: "a"}},
		"a second repository":    {env: "RESTIC_FROM_REPOSITORY=/x\nRESTIC_PASSWORD2=b\nRESTIC_REPOSITORY_FILE=absent\nRESTIC_PASSWORD=a", want: farcopy.Keys{Password: "a"}},
		"another server's login": {env: "RESTIC_REPOSITORY=rest:https://me:b@other/\nRESTIC_PASSWORD=a", want: farcopy.Keys{Password: "a"}},
		"this server's login": {env: "RESTIC_REPOSITORY=rest:https://me:b%2F@vault/etc\nRESTIC_PASSWORD=a",
			want: farcopy.Keys{Password: "a", Env: []string{"RESTIC_REST_USERNAME=me", "RESTIC_REST_PASSWORD=b/"}}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			writeFiles(t, map[string]string{"first": "one\r\n", "keys": c.env})
			envFile := "keys"
			if c.env == "" {
				envFile = ""
			}
			p, err := Destination{Restic: "rest:https://vault/r0", Keys: &c.remembered}.WithKeys(c.passwordFile, envFile)
			if err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(&c.want, p.Keys); diff != "" {
				t.Error(diff)
			}
		})
	}
}

// restic makes the key from the file, and urbd opens the repository with keys that have travelled as JSON, as those of a node have.
//
//urbd:long
func TestAnyPasswordFileOfResticOpensItsRepository(t *testing.T) {
	if _, err := exec.LookPath("restic"); err != nil {
		t.Skip("restic is not installed")
	}
	const password = " \x00\xff\n\xe4'$(x)\\\x85\r\n"
	dir := t.TempDir()
	if err := os.CopyFS(dir+"/repo", os.DirFS("restic/e2e/testdata/0.6")); err != nil {
		t.Fatal(err)
	}
	t.Chdir(dir)
	t.Setenv("XDG_CACHE_HOME", dir)
	writeFiles(t, map[string]string{"old": "open-sesame", "new": password, "keys": `RESTIC_PASSWORD_COMMAND="cat $PWD/new"`})
	change := exec.Command("sh", "-c", "mkdir repo/locks && restic -r repo -p old key passwd --new-password-file new")
	if out, err := change.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for _, files := range [][2]string{{"new", ""}, {"", "keys"}} {
		p, err := Destination{Restic: dir + "/repo"}.WithKeys(files[0], files[1])
		if err != nil {
			t.Fatal(err)
		}
		var sent bytes.Buffer
		if err := jsonform.Write(&sent, p.Keys); err != nil || strings.Contains(sent.String(), "\ufffd") {
			t.Fatalf("the keys become %s, %v", &sent, err)
		}
		p.Keys = nil
		if err := jsonform.Unmarshal(sent.Bytes(), &p.Keys); err != nil {
			t.Fatal(err)
		}
		if l, err := p.List(t.Context(), io.Discard); err != nil || len(l.Backups) != 2 {
			t.Errorf("with the files %q, the repository has %d states: %v", files, len(l.Backups), err)
		}
	}
}
