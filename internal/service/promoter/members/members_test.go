package members

import (
	"slices"
	"strings"
	"testing"
)

// system makes the units of lines such as "a.target wants b.service c.service", with the reverse ties that systemd adds.
func system(text string) func(string) *Unit {
	units := map[string]*Unit{}
	get := func(name string) *Unit {
		if units[name] == nil {
			units[name] = &Unit{Name: name, IsLoaded: true, IsSpecial: name == "multi-user.target" || name == "network-online.target"}
		}
		return units[name]
	}
	for line := range strings.Lines(strings.TrimSpace(text)) {
		words := strings.Fields(line)
		u, tie := get(words[0]), words[1]
		u.Accepts, u.IsOnBus, u.IsOneshot = u.Accepts || tie == "accepts", u.IsOnBus || tie == "is-on-bus", u.IsOneshot || tie == "is-oneshot"
		for _, name := range words[2:] {
			other := get(name)
			if tie == "wants" || tie == "binds-to" {
				u.Pulls, other.PulledBy = append(u.Pulls, name), append(other.PulledBy, u.Name)
			}
			switch tie {
			case "part-of", "binds-to":
				u.StopsWith, other.Stops = append(u.StopsWith, name), append(other.Stops, u.Name)
			case "triggers":
				u.Triggers, other.TriggeredBy = append(u.Triggers, name), append(other.TriggeredBy, u.Name)
			case "would-trigger": // systemd has not loaded u.
				u.Triggers = append(u.Triggers, name)
			case "would-want":
				u.Pulls = append(u.Pulls, name)
			case "is-alias-of":
				units[u.Name] = other
			case "is-of":
				u.OtherService = name
			}
		}
	}
	return func(name string) *Unit {
		if u := units[name]; u != nil {
			return u
		}
		return &Unit{Name: name}
	}
}

// These have the ties of Debian 12's units.
const (
	postgres = `multi-user.target wants postgresql.service
		postgresql.service wants postgresql@a.service postgresql@b.service
		postgresql@a.service part-of postgresql.service
		postgresql@b.service part-of postgresql.service
		postgresql@a.service wants pg_dump@a.timer
		pg_dump@a.timer triggers pg_dump@a.service
		pg_dump@a.service wants postgresql@a.service`
	nfs = `multi-user.target wants nfs-server.service nfs-client.target rpcbind.service rpcbind.socket
		nfs-kernel-server.service is-alias-of nfs-server.service
		nfs-server.service wants proc-fs-nfsd.mount nfs-mountd.service rpcbind.socket network-online.target rpc-statd.service
		nfs-server.service wants nfs-idmapd.service rpc-statd-notify.service nfsdcld.service
		nfs-mountd.service binds-to nfs-server.service
		nfs-idmapd.service binds-to nfs-server.service
		nfs-idmapd.service wants rpc_pipefs.target
		nfsdcld.service wants rpc_pipefs.target
		nfs-blkmap.service wants rpc_pipefs.target
		rpcbind.socket triggers rpcbind.service
		rpc-statd.service part-of nfs-utils.service
		rpc-statd.service wants rpcbind.socket rpc-statd-notify.service
		nfs-client.target wants rpc-statd-notify.service nfs-blkmap.service`
	nginx = `multi-user.target wants nginx.service ssh.service
		nginx.service wants network-online.target
		shop.target wants nginx.service ssh.service network-online.target`
)

// Each member has a * if it is vital, and a + if the promoter starts it in place of a boot.
func TestFind(t *testing.T) {
	for name, c := range map[string]struct{ units, named, earlier, want, shared, unsure, dependents, doubt string }{
		"one database":  {units: postgres, named: "postgresql@a.service", want: "postgresql@a.service* pg_dump@a.timer pg_dump@a.service"},
		"all databases": {units: postgres, named: "postgresql.service", want: "postgresql.service*+ postgresql@a.service* postgresql@b.service* pg_dump@a.timer pg_dump@a.service"},
		"NFS": {units: nfs, named: "nfs-kernel-server.service", want: "nfs-server.service*+ nfs-mountd.service* nfs-idmapd.service* nfsdcld.service",
			shared: "rpc-statd.service rpc-statd-notify.service"},
		"enabled in a target": {units: nginx, named: "shop.target", want: "shop.target*", doubt: "--unit nginx.service"},
		"and named":           {units: nginx, named: "shop.target nginx.service", want: "shop.target* nginx.service*+"},
		"enabled later":       {units: nginx, named: "shop.target", earlier: "nginx.service", want: "shop.target* nginx.service*+"},
		"the node's own":      {units: nginx, named: "multi-user.target", want: "multi-user.target*", doubt: "has to run on all nodes"},
		"needs the volume":    {units: nginx + "\nnginx.service wants srv.mount", named: "shop.target", want: "shop.target* nginx.service*+"},
		"nested targets": {units: "a.target wants b.target once.service\nb.target wants c.service\nonce.service is-oneshot", named: "a.target",
			want: "a.target* b.target once.service c.service*"},
		"triggers": {units: "multi-user.target wants x.socket\nx.socket triggers a.service\na.timer would-trigger a.service\ny.path would-trigger a.service",
			named: "a.service", earlier: "y.path", want: "a.service* x.socket+ y.path a.timer"},
		"an instance for each client": {units: "a.socket accepts", named: "a.socket", want: "a.socket* a@.service"},
		"the node's timer in a target": {units: "a.target wants x.timer\nmulti-user.target wants x.timer\nx.timer triggers x.service", named: "a.target",
			want: "a.target*", doubt: "--unit x.timer"},
		"a helper of a shared unit": {units: "a.service wants b.service\nb.service wants c.service\nother.service wants b.service", named: "a.service",
			earlier: "b.service c.service", want: "a.service*", shared: "b.service"},
		"needed by an idle unit": {units: "a.service wants b.service\nidle.service would-want b.service", named: "a.service", want: "a.service*", shared: "b.service"},
		"an enabled helper": {units: "a.service wants b.service b.timer\nb.timer triggers job.service\nmulti-user.target wants b.service b.timer", named: "a.service",
			want: "a.service*", unsure: "b.service b.timer"},
		"an enabled helper that is named": {units: "a.service wants b.service\nmulti-user.target wants b.service", named: "b.service a.service", want: "b.service*+ a.service*"},
		"an enabled helper of others too": {units: "a.service wants b.service\nmulti-user.target wants b.service\nidle.service would-want b.service", named: "a.service",
			want: "a.service*", shared: "b.service"},
		"another unit needs the volume": {units: "a.service wants srv.mount\nb.service wants srv.mount", named: "a.service", dependents: "a.service b.service",
			want: "a.service*", doubt: "b.service requires the mount"},
		"a job needs the volume": {units: "a.service wants srv.mount\nb.service is-oneshot", named: "a.service", dependents: "a.service b.service", want: "a.service*"},
		"on the bus":             {units: "a.service wants b.service\nb.service is-on-bus", named: "a.service", want: "a.service*", shared: "b.service"},
		"of another service":     {units: "a.target wants b.service\nb.service is-of web", named: "a.target", want: "a.target*", doubt: "the service of web"},
	} {
		set := Find(Query{Named: strings.Fields(c.named), Mounts: []string{"srv.mount"}, Dependents: strings.Fields(c.dependents), Earlier: strings.Fields(c.earlier), Lookup: system(c.units),
			Mentioning: func(string) []string { return []string{"idle.service", "missing.service", "nfs-kernel-server.service"} }})
		var got []string
		for _, m := range set.Members {
			got = append(got, m.Name+map[bool]string{true: "*"}[m.IsVital]+map[bool]string{true: "+"}[m.IsEnabled])
		}
		doubts := strings.Join(set.Problems, "\n")
		if !slices.Equal(got, strings.Fields(c.want)) || !slices.Equal(set.Shared, strings.Fields(c.shared)) || !slices.Equal(set.Ambiguous, strings.Fields(c.unsure)) ||
			!strings.Contains(doubts, c.doubt) || c.doubt == "" && doubts != "" {
			t.Errorf("%s: the members are %v, shared are %v, unsure are %v, and the doubts are %q", name, got, set.Shared, set.Ambiguous, doubts)
		}
	}
}
