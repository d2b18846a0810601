package link

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/task"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/internal/jsonform"
	"github.com/urbd/urbd/internal/release"
)

// This file has the agent's side of the link. Each request names the node that it is meant for and the protocol level
// of the controller's release, and is refused if either does not fit. Most requests bring a volume's record, which is
// its definition (volume.Volume).

// A Verb is what an agent is asked to do with a volume. Each may be repeated.
type Verb string

// The verbs.
const (
	Keep    Verb = "keep"    // stores the volume's record on the node, and makes or enlarges the disk
	Format  Verb = "format"  // makes the file system of a new volume
	Rejoin  Verb = "rejoin"  // brings up a volume that is still getting its first data, after a reboot
	Trim    Verb = "trim"    // deletes the disk of a node that has become the tie-breaker
	Remove  Verb = "remove"  // removes all of the volume
	Force   Verb = "force"   // promotes the node with the last disk, without quorum
	Unforce Verb = "unforce" // demotes it again, unless the volume is mounted
)

const (
	nodeHeader = "Urbd-Node" // It names the intended node, because another node may have taken over its address.
	planStream = "urbd-init-node"
	bodyLimit  = 16 << 20
)

// An Agent answers the controller.
type Agent interface {
	// Report says what the node has of the volume id, or of all volumes if id is "".
	Report(id string) (*volume.Report, error)
	// Findings returns the problems that "urbdadm health" and the agent find on the node.
	Findings(ctx context.Context) (*volume.Findings, error)
	Do(ctx context.Context, verb Verb, v *volume.Volume) error
	// Task begins a backup, a restore or other work on data, or says how far that has come.
	Task(ctx context.Context, t *task.Task) (task.Outcome, error)
	// Health returns what "urbdadm health" says of a volume.
	Health(ctx context.Context, id string) string
	// Plan runs "urbdadm init-node" on the stream, until either of them ends. That command is the node's end of an
	// "urbdadm init" or "apply" in the controller's pod.
	Plan(ctx context.Context, id string, stream io.ReadWriter)
}

// Serve answers for the agent of a node until ctx ends.
func Serve(ctx context.Context, address, tlsDir, node string, a Agent) error {
	if _, err := loadTLS(tlsDir, ControllerName); err != nil {
		return err
	}
	listener, err := (&net.ListenConfig{Control: noticeDeadPeers}).Listen(ctx, "tcp", address)
	if err != nil {
		return err
	}
	server := &http.Server{Handler: handler(node, a), ReadHeaderTimeout: deadPeerLimit, IdleTimeout: time.Minute,
		BaseContext: func(net.Listener) context.Context { return ctx }}
	defer context.AfterFunc(ctx, func() { _ = server.Close() })() // No request is waited for, because the process is ending.
	current := func(*tls.ClientHelloInfo) (*tls.Config, error) { return loadTLS(tlsDir, ControllerName) }
	if err := server.Serve(tls.NewListener(listener, &tls.Config{GetConfigForClient: current})); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

func handler(node string, a Agent) http.Handler {
	mux := http.NewServeMux()
	route := func(pattern string, answer func(http.ResponseWriter, *http.Request) (any, error)) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			tellLevel(w.Header())
			if id := r.PathValue("id"); r.Header.Get(nodeHeader) != node || id != "" && !volume.IsID(id) {
				http.Error(w, "this is the agent of "+node+", and the request is for another node or for no volume", http.StatusBadRequest)
			} else if err := release.Accept("the controller", levelOf(r.Header)); err != nil {
				http.Error(w, err.Error(), http.StatusBadRequest)
			} else if reply, err := answer(w, r); err != nil {
				http.Error(w, err.Error(), http.StatusConflict)
			} else if reply != nil {
				_ = jsonform.Write(w, reply) // The controller asks again.
			}
		})
	}
	route("GET /v1/report", func(_ http.ResponseWriter, r *http.Request) (any, error) { return a.Report(r.FormValue("volume")) })
	route("GET /v1/findings", func(_ http.ResponseWriter, r *http.Request) (any, error) { return a.Findings(r.Context()) })
	route("GET /v1/health/{id}", func(_ http.ResponseWriter, r *http.Request) (any, error) {
		return a.Health(r.Context(), r.PathValue("id")), nil
	})
	route("POST /v1/do/{verb}", func(w http.ResponseWriter, r *http.Request) (any, error) {
		v := &volume.Volume{}
		if err := jsonform.NewReader(http.MaxBytesReader(w, r.Body, bodyLimit)).Read(v); err != nil {
			return nil, err
		}
		if err := v.Check(); err != nil {
			return nil, err
		}
		return nil, a.Do(r.Context(), Verb(r.PathValue("verb")), v)
	})
	route("POST /v1/task", func(w http.ResponseWriter, r *http.Request) (any, error) {
		t := &task.Task{}
		if err := jsonform.NewReader(http.MaxBytesReader(w, r.Body, bodyLimit)).Read(t); err != nil {
			return nil, errors.New("the task cannot be read") // The reason might quote the password.
		}
		if err := t.Check(); err != nil {
			return nil, err
		}
		return a.Task(r.Context(), t)
	})
	route("POST /v1/plan/{id}", func(w http.ResponseWriter, r *http.Request) (any, error) {
		// Nothing is buffered yet, because the client (Routes.Relay) waits for the status 101.
		conn, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			return nil, err
		}
		defer conn.Close()
		const switching = "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: %s\r\n%s: %d\r\n\r\n"
		if _, err := fmt.Fprintf(conn, switching, planStream, levelHeader, release.Current); err == nil {
			a.Plan(r.Context(), r.PathValue("id"), conn)
		}
		return nil, nil
	})
	return mux
}
