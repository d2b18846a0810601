package e2e

import (
	"bytes"
	"encoding/json"
	"flag"
	"math/rand/v2"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/test/native"
)

func TestMain(m *testing.M) { native.Main(m) }

var program = flag.String("restic", "restic", "the program to test with, such as a newer release")

const (
	block   = 4096
	mib     = 1 << 20
	timeout = 5 * time.Minute
)

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func needLongRun(t *testing.T) {
	if os.Getenv("URBD_LIFE") == "" {
		t.Skip("run: make long JOB=backup-restic")
	}
}

func noise(seed byte, size int) []byte {
	b := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(b) // It never fails.
	return b
}

// A site is a single Primary with a volume of five pieces, and an empty repository. Its scripts run in a folder of their own.
// There $PLACE is the repository, and $KEYS are the options that open it.
type site struct {
	*testing.T
	node *native.Node
	dir  string
}

func newSite(t *testing.T) *site {
	c := native.New(t, native.Options{DiskMB: 20})
	s := &site{t, c.Nodes[0], t.TempDir()}
	s.node.Run("urbdadm", "primary", native.Resource)
	real, err := exec.LookPath(*program)
	check(t, err)
	check(t, os.CopyFS(s.dir+"/repo", os.DirFS("testdata/empty")))
	check(t, os.Mkdir(s.dir+"/bin", 0o755))
	s.put("password", "open-sesame\r\n")
	s.put("keys", "# The store needs none.\nexport RESTIC_CACHE_DIR='"+s.dir+"/cache'\n")
	s.put("bin/ssh", "#!/bin/sh\nexit 255\n")
	s.put("bin/restic", "#!/bin/sh\n. "+s.dir+"/trouble\nexec "+real+` "$@"`+"\n")
	s.put("trouble", "")
	s.sh("mkdir repo/data repo/index repo/locks repo/snapshots")
	return s
}

func (s *site) put(name, text string) {
	s.Helper()
	check(s, os.WriteFile(s.dir+"/"+name, []byte(text), 0o755))
}

// exits runs a script, and demands an exit code and some texts.
func (s *site) exits(code int, script string, wanted ...string) string {
	s.Helper()
	out, err := s.node.Exec(timeout, "", "sh", "-ec", `exec 2>&1; cd "$0"; PLACE=restic:$PWD/repo KEYS="--password-file password --env-file keys"
		export PATH="$PWD/bin:$PATH" RESTIC_REPOSITORY=$PWD/repo RESTIC_PASSWORD_FILE=$PWD/password RESTIC_CACHE_DIR=$PWD/cache; `+script, s.dir)
	check(s, err)
	isRight := out.Status == code && !strings.Contains(out.Stdout, "open-sesame")
	for _, text := range wanted {
		isRight = isRight && strings.Contains(out.Stdout, text)
	}
	if !isRight {
		s.Fatalf("%s: %+v; want code %d and %q, and no password", script, out, code, wanted)
	}
	return out.Stdout
}

func (s *site) sh(script string, wanted ...string) string {
	s.Helper()
	return s.exits(0, script, wanted...)
}

func (s *site) use(do func(*native.Client)) {
	s.Helper()
	client, err := native.Dial(s.node.Socket(native.Minor(0, 0)))
	check(s, err)
	defer client.Close()
	do(client)
	check(s, client.Do(native.Flush, 0, 0, nil))
}

func (s *site) write(at int64, data []byte) {
	s.Helper()
	s.use(func(client *native.Client) {
		for done := 0; done < len(data); done += mib {
			check(s, client.Do(native.Write, 0, at+int64(done), data[done:min(done+mib, len(data))]))
		}
	})
}

func (s *site) content() (data []byte) {
	s.Helper()
	s.use(func(client *native.Client) {
		data = make([]byte, client.Size)
		for at := 0; at < len(data); at += mib {
			check(s, client.Do(native.Read, 0, int64(at), data[at:min(at+mib, len(data))]))
		}
	})
	return data
}

func (s *site) expectVolume(want []byte) {
	s.Helper()
	if !bytes.Equal(s.content(), want) {
		s.Fatal("the volume does not have what it should")
	}
}

// expectFile also removes the file.
func (s *site) expectFile(name string, want []byte) {
	s.Helper()
	got, err := os.ReadFile(s.dir + "/" + name)
	check(s, err)
	if !bytes.Equal(got, want) {
		s.Fatalf("%s has %d bytes, and not the %d that it should have", name, len(got), len(want))
	}
	check(s, os.Remove(s.dir+"/"+name))
}

func (s *site) expectStates(count int) {
	s.Helper()
	var states []struct{ Name string }
	check(s, json.Unmarshal([]byte(s.sh("urbdadm backup --list --json $PLACE $KEYS")), &states))
	if len(states) != count {
		s.Fatalf("the repository has the states %v, and not %d", states, count)
	}
}
