package confedit

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/urbd/urbd/control/config"
)

// Witness is what a file says of a resource's witness: a host that is no machine, and a connection to it for each server.
type Witness struct {
	Name    string              `json:"Name"`
	ID      int                 `json:"ID"`
	Address string              `json:"Address"`
	Keys    map[string]string   `json:"Keys"`    // The key of each server's link, by the server's name.
	Options map[string][]string `json:"Options"` // The other statements that the section "net" of each link has.
}

// WitnessOf returns the witness of a resource, or nil.
func WitnessOf(r *config.Resource) *Witness {
	at := slices.IndexFunc(r.Hosts, r.IsWitness)
	if at < 0 {
		return nil
	}
	h := r.Hosts[at]
	w := &Witness{Name: h.Name, ID: h.NodeID, Keys: map[string]string{}, Options: map[string][]string{}}
	for _, c := range r.Connections {
		side := slices.Index(c.Hosts[:], h)
		if side < 0 || c.Section == nil || c.Section.Net == nil {
			continue
		}
		server := c.Hosts[1-side].Name
		for _, s := range c.Section.Net.List {
			switch s.Option.Name {
			case "witness":
				w.Address = s.Value
			case "shared-secret":
				w.Keys[server] = s.Value
			default:
				w.Options[server] = append(w.Options[server], s.Statement())
			}
		}
	}
	return w
}

// Is reports whether two witnesses are the same. Either may be nil.
func (w *Witness) Is(o *Witness) bool {
	if w == nil || o == nil {
		return w == o
	}
	return w.Name == o.Name && w.ID == o.ID && w.Address == o.Address && maps.Equal(w.Keys, o.Keys)
}

// WithWitness returns the file with that witness in the place of the one that it has. w is nil for none, and otherwise
// has a key for each host.
func (f File) WithWitness(w *Witness) (File, error) {
	before, err := f.decode().meaning()
	if err != nil {
		return f, err
	}
	old := WitnessOf(before)
	if old.Is(w) {
		return f, nil
	}
	e := &editor{decoded: f.decode(), before: before}
	if old != nil {
		e.removeWitness(old.Name)
	}
	if w != nil {
		if err := e.addWitness(w); err != nil {
			return f, err
		}
	}
	after, err := e.meaning()
	if err != nil {
		return f, fmt.Errorf("the result would not be valid (%w)", err)
	}
	isSame := func(a, b *config.Host) bool { return HostOf(a) == HostOf(b) }
	if !WitnessOf(after).Is(w) || !slices.EqualFunc(before.Machines(), after.Machines(), isSame) {
		return f, errors.New("the result would not mean what is wanted")
	}
	return f.with(e.Text)
}

func (e *editor) removeWitness(name string) {
	for _, c := range slices.Backward(e.section().sections("connection")) {
		if c.section("net").setting("witness") != nil {
			e.Text = cut(e.Text, c.span)
		}
	}
	e.Text = cut(e.Text, e.host(name).span)
}

func (e *editor) addWitness(w *Witness) error {
	servers := e.before.Machines()
	if len(servers) == 0 || slices.ContainsFunc(servers, func(h *config.Host) bool {
		return h.Section.Kind != config.HostOn || h.Address.IsZero() || h.Section.Proxy != nil
	}) {
		return errors.New("it has a host without a section 'on' that has its address, or one behind a proxy")
	}
	for _, h := range servers {
		if e.before.DerivedIDs {
			e.setInHost(h.Name, "node-id", strconv.Itoa(h.NodeID))
		}
	}
	if len(e.section().sections("connection-mesh"))+len(e.section().sections("connection")) == 0 {
		e.addMesh()
	}
	// The port is that of the resource, because no two resources may have the same address.
	placeholder := Host{Address: servers[0].Address}
	placeholder.Address.Addr = "0.0.0.0"
	if placeholder.Address.Family == "ipv6" {
		placeholder.Address.Addr = "::"
	}
	body := []string{"# It only votes, and has no copy of this file. Its connections say where it is.",
		fmt.Sprintf("node-id %d;", w.ID), "address " + placeholder.AddressValue() + ";"}
	for _, v := range servers[0].Volumes {
		volume := fmt.Sprintf("device minor %d; disk none;", v.Minor)
		if !v.Implicit {
			volume = fmt.Sprintf("volume %d { %s }", v.VNR, volume)
		}
		body = append(body, volume)
	}
	lines := braced("on "+quoted(w.Name), e.indent(), body)
	for _, h := range servers {
		net := append([]string{"witness " + quoted(w.Address) + ";", "shared-secret " + quoted(w.Keys[h.Name]) + ";"}, w.Options[h.Name]...)
		lines = append(lines, braced("connection", e.indent(), []string{
			"host " + quoted(h.Name) + "; host " + quoted(w.Name) + ";", "net { " + strings.Join(net, " ") + " }"})...)
	}
	r := e.section()
	if _, isFirst := indentOf(e.Text, r.body[len(r.body)-1].start); isFirst {
		e.Text = insertInto(e.Text, r, lines...)
	} else { // The parser tells connections without a name apart by their lines.
		end := newline(e.Text)
		e.Text = replace(e.Text, span{r.end - 1, r.end - 1}, end+strings.Join(lines, end)+end)
	}
	return nil
}
