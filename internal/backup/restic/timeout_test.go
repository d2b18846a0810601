package restic

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/backup/model"
)

// stallingStore serves the sample repository as a REST server does. It never answers the requests in the folder that stalled names.
func stallingStore(t *testing.T, stalled *atomic.Value) *Repository {
	files := os.DirFS("e2e/testdata/0.6")
	store := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		dir, name := path.Split(q.URL.Path[1:])
		switch {
		case dir == stalled.Load():
			<-q.Context().Done()
		case name == "":
			var list []map[string]any
			entries, _ := fs.ReadDir(files, path.Clean(dir))
			for _, e := range entries {
				info, _ := e.Info()
				list = append(list, map[string]any{"name": e.Name(), "size": info.Size()})
			}
			w.Header().Set("Content-Type", "application/vnd.x.restic.rest.v2")
			json.NewEncoder(w).Encode(list)
		case dir == "data/":
			http.ServeFileFS(w, q, files, dir+name[:2]+"/"+name)
		default:
			http.ServeFileFS(w, q, files, dir+name)
		}
	}))
	t.Cleanup(store.Close)
	return repositoryAt(t, "rest:"+store.URL)
}

// A restore, a rollback, a view and the filling of a claim all read through a Reader.
func TestReaderTimesOutOnASilentStore(t *testing.T) {
	if _, err := CheckMachine(); err != nil {
		t.Skipf("this machine cannot read a repository: %v", err)
	}
	for name, c := range map[string]struct {
		stalled string
		isOpen  bool
	}{"the table": {"data/", false}, "the start of the mount": {"index/", true}, "a piece": {"data/", true}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			var stalled atomic.Value
			r := stallingStore(t, &stalled)
			reader, err := r.NewReader(ctx, "sample")
			if err != nil {
				t.Fatal(err)
			}
			defer reader.Close()
			stalled.Store(c.stalled)
			r.timeout = time.Second
			if c.isOpen {
				err = reader.Check(ctx, func(_, _ int64) {})
			} else {
				_, err = r.NewReader(ctx, "sample")
			}
			if err == nil || !strings.Contains(err.Error(), "has not answered") || errors.Is(err, model.ErrDamaged) {
				t.Fatalf("the reader has ended with: %v", err)
			}
			stalled.Store("no folder")
			r.timeout = 0
			if err := reader.Check(ctx, func(_, _ int64) {}); err != nil {
				t.Errorf("after the store has come back: %v", err)
			}
		})
	}
}
