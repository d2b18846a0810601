package restic

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/backup/model"
)

func repositoryAt(t *testing.T, location string) *Repository {
	return &Repository{Location: location, Password: "open-sesame", Env: []string{"RESTIC_CACHE_DIR=" + t.TempDir()}}
}

func TestMaintainsOnceADay(t *testing.T) {
	r := repositoryAt(t, t.TempDir())
	if err := errors.Join(os.CopyFS(r.Location, os.DirFS("e2e/testdata/0.6")), os.Mkdir(r.Location+"/locks", 0o700)); err != nil {
		t.Fatal(err)
	}
	c, err := r.readCatalog(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	c.Maintained, c.Part = time.Now().Add(-maintenancePeriod), Parts-1
	if err := errors.Join(r.maintain(t.Context(), c, false), r.maintain(t.Context(), c, false)); err != nil {
		t.Fatal(err)
	}
	out, err := r.Do(t.Context(), model.Operation{Task: model.Watch})
	if err != nil || c.Part != Parts || out.ReadBack.IsZero() || len(out.Backups) != 2 || out.IsBusy {
		t.Errorf("after %d parts: %+v, %v", c.Part, out, err)
	}
}

// None of these may look like a destination without a backup. restic tries each of them for a long time.
func TestStoreThatFails(t *testing.T) {
	if os.Getenv("URBD_LIFE") == "" {
		t.Skip("run: make long JOB=backup-life")
	}
	for name, c := range map[string]struct {
		answer http.HandlerFunc
		said   string
	}{
		"away":    {nil, "connection refused"},
		"silent":  {func(_ http.ResponseWriter, q *http.Request) { <-q.Context().Done() }, "has not answered"},
		"refuses": {func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) }, fmt.Sprint(http.StatusForbidden)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			store := httptest.NewServer(c.answer)
			if c.answer == nil {
				store.Close()
			}
			defer store.Close()
			_, err := repositoryAt(t, "rest:"+store.URL).Do(t.Context(), model.Operation{})
			t.Log(err)
			if err == nil || errors.Is(err, model.ErrNoCatalog) || !strings.Contains(err.Error(), c.said) {
				t.Errorf("want %q", c.said)
			}
		})
	}
}

func TestOnlyAMissingRepositoryLooksEmpty(t *testing.T) {
	for words, want := range map[string]bool{
		"Stat: stat /srv/repo/config: no such file or directory":                  true,
		"Stat: The specified key does not exist.":                                 true,
		"Lstat: file does not exist":                                              true,
		"dial tcp 127.0.0.1:34041: connect: connection refused":                   false,
		"Stat: The AWS Access Key Id you provided does not exist in our records.": false,
		"Stat: Access Denied.":                                                    false,
	} {
		if saysMissing().MatchString("Fatal: unable to open config file: "+words) != want {
			t.Errorf("%q is not taken for missing=%v", words, want)
		}
	}
}

func TestKeysCannotHideSnapshots(t *testing.T) {
	command := exec.Command("printenv", "RESTIC_HOST")
	command.Env = (&Repository{Env: []string{"RESTIC_HOST=alpha"}}).environment()
	if host, err := command.Output(); err != nil || string(host) != "\n" {
		t.Errorf("restic lists only the snapshots of %q (%v)", host, err)
	}
}

func TestLoginOfARESTServer(t *testing.T) {
	logins := make(chan string, 1)
	store := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		user, password, _ := q.BasicAuth()
		select {
		case logins <- user + " " + password:
		default:
		}
		w.WriteHeader(http.StatusNotFound)
	}))
	defer store.Close()
	r := repositoryAt(t, "rest:"+store.URL+"/r0")
	r.Env = append(r.Env, "RESTIC_REST_USERNAME=me", "RESTIC_REST_PASSWORD=barley/@:")
	listing := &run{args: []string{"snapshots", "--no-lock"}}
	err := r.do(t.Context(), listing)
	if !errors.Is(err, errMissing) || strings.Contains(listing.said.all(), "barley") {
		t.Fatalf("%v: %s", err, listing.said.all())
	}
	if login := <-logins; login != "me barley/@:" {
		t.Errorf("the server gets the login %q", login)
	}
}

func TestALockHasItsHolderNamed(t *testing.T) {
	const rest = " by PID 17683 on beta.example by root (UID 0, GID 0)\nlock was created at 2027-01-09 09:10:46 (3.009122611s ago)\nstorage ID cc99c81f\n"
	const named = "that of process 17683 on beta.example, made at 2027-01-09 09:10:46. A lock that is not renewed ends"
	for words, want := range map[string]string{
		"repository is already locked" + rest:             named,
		"repository is already locked exclusively" + rest: named,
		"repository is already locked":                    "'restic unlock --remove-all' on any machine removes",
	} {
		if err := lockedBy(words); !errors.Is(err, model.ErrBusy) || !strings.Contains(err.Error(), want) {
			t.Errorf("%q becomes: %v", words, err)
		}
	}
}
