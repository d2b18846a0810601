package link

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"time"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/task"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/internal/jsonform"
	"github.com/urbd/urbd/internal/release"
)

// This file has the controller's side of the link: one method for each request to an agent. It also has the relay,
// through which urbdadm reaches the agents in place of ssh.

// A Target is the agent of a node.
type Target struct {
	Node    string         `json:"Node"`
	Address netip.AddrPort `json:"Address"`
}

// A Refusal is an error in the agent's own words.
type Refusal string

func (r Refusal) Error() string { return string(r) }

// A Client asks agents.
type Client struct{ http http.Client }

// NewClient returns a client with the certificates of a folder.
func NewClient(tlsDir string) *Client {
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		config, err := loadTLS(tlsDir, AgentName)
		if err != nil {
			return nil, err
		}
		dialer := tls.Dialer{NetDialer: &net.Dialer{Timeout: deadPeerLimit, Control: noticeDeadPeers}, Config: config}
		return dialer.DialContext(ctx, network, address)
	}
	return &Client{http.Client{Transport: &http.Transport{DialTLSContext: dial, MaxIdleConnsPerHost: 8, IdleConnTimeout: 30 * time.Second}}}
}

// send makes one request. It returns a Refusal if the agent answers with an error, and an error if the agent's release
// is incompatible.
func (c *Client) send(ctx context.Context, to Target, method, path string, body []byte, upgrade string) (*http.Response, error) {
	q, err := http.NewRequestWithContext(ctx, method, "https://"+to.Address.String()+"/v1/"+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	q.Header.Set(nodeHeader, to.Node)
	tellLevel(q.Header)
	if upgrade != "" {
		q.Header.Set("Connection", "Upgrade")
		q.Header.Set("Upgrade", upgrade)
	}
	r, err := c.http.Do(q)
	if failure, hasURL := errors.AsType[*url.Error](err); hasURL {
		return nil, failure.Err
	} else if err != nil {
		return nil, err
	}
	if r.StatusCode > http.StatusOK {
		defer r.Body.Close()
		text, _ := io.ReadAll(io.LimitReader(r.Body, bodyLimit)) // A part of the reason is better than none.
		return nil, Refusal(strings.TrimSpace(string(text)))
	}
	if err := release.Accept("its agent", levelOf(r.Header)); err != nil {
		return nil, errors.Join(err, r.Body.Close())
	}
	return r, nil
}

// get decodes the JSON at a path into into, and returns the protocol level of the agent's release.
func (c *Client) get(ctx context.Context, from Target, path string, into any) (release.Level, error) {
	r, err := c.send(ctx, from, http.MethodGet, path, nil, "")
	if err != nil {
		return 0, err
	}
	defer r.Body.Close()
	text, err := io.ReadAll(io.LimitReader(r.Body, bodyLimit))
	if err != nil {
		return 0, err
	}
	return levelOf(r.Header), jsonform.Unmarshal(text, into)
}

// Report asks an agent what its node has of one volume, or with "" of all. The answer may include further volumes. An
// invalid record of a volume is dropped, as if the node had lost it.
func (c *Client) Report(ctx context.Context, from Target, only string) (r *volume.Report, err error) {
	r = &volume.Report{}
	if r.Level, err = c.get(ctx, from, "report?volume="+url.QueryEscape(only), r); err != nil {
		return nil, err
	}
	for id, has := range r.Copies {
		if has == nil || !volume.IsID(id) {
			delete(r.Copies, id)
		} else if has.Record != nil && (has.Record.ID != id || has.Record.Check() != nil) {
			has.Record = nil
		}
	}
	return r, nil
}

// Findings asks an agent for the health of its node and its volumes.
func (c *Client) Findings(ctx context.Context, from Target) (f *volume.Findings, err error) {
	f = &volume.Findings{}
	_, err = c.get(ctx, from, "findings", f)
	return f, err
}

// Health returns what "urbdadm health" says of a volume on a node.
func (c *Client) Health(ctx context.Context, from Target, id string) (text string, err error) {
	_, err = c.get(ctx, from, "health/"+id, &text)
	return text, err
}

// Do has an agent do something. The error names the node.
func (c *Client) Do(ctx context.Context, to Target, verb Verb, v *volume.Volume) error {
	text, err := jsonform.Marshal(v)
	if err != nil {
		return err
	}
	r, err := c.send(ctx, to, http.MethodPost, "do/"+string(verb), text, "")
	if err != nil {
		return fmt.Errorf("%s: %w", to.Node, err)
	}
	return r.Body.Close()
}

// Task gives an agent a task, or asks how far that has come.
func (c *Client) Task(ctx context.Context, to Target, t *task.Task) (o task.Outcome, _ error) {
	text, err := jsonform.Marshal(t)
	if err != nil {
		return o, err
	}
	r, err := c.send(ctx, to, http.MethodPost, "task", text, "")
	if err != nil {
		return o, err
	}
	defer r.Body.Close()
	err = jsonform.NewReader(io.LimitReader(r.Body, bodyLimit)).Read(&o)
	return o, err
}

// RoutesEnv is the variable in which the relay finds its Routes, as JSON.
const RoutesEnv = "URBD_CSI_ROUTES"

// Routes tell the relay of one run of urbdadm how to reach the agent of each host. ID is the volume to which that run
// is confined.
type Routes struct {
	TLSDir string            `json:"TLSDir"`
	ID     string            `json:"ID"`
	Hosts  map[string]Target `json:"Hosts"`
}

// Relay joins in and out to "urbdadm init-node" on a host. It fails unless in is the first to end.
func (r *Routes) Relay(ctx context.Context, host string, in io.Reader, out io.Writer) error {
	to, isKnown := r.Hosts[host]
	if !isKnown {
		return errors.New("its agent does not answer, or it is no member any more")
	}
	answer, err := NewClient(r.TLSDir).send(ctx, to, http.MethodPost, "plan/"+r.ID, nil, planStream)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	stream, isStream := answer.Body.(io.ReadWriter)
	if !isStream {
		return errors.New("its agent has not opened a stream")
	}
	ended := make(chan error, 2)
	go func() {
		_, err := io.Copy(stream, in)
		ended <- err
	}()
	go func() {
		_, err := io.Copy(out, stream)
		ended <- errors.Join(err, errors.New("its agent has ended the stream"))
	}()
	return <-ended
}
