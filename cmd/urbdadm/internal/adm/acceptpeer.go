package adm

func init() {
	addCommand(command{name: "accept-peer", scope: scopeConnection, calls: (*app).acceptPeer, example: "accept-peer r0:beta",
		help: "forget the key of a peer, and take the next machine that connects for that peer"})
}

func (a *app) acceptPeer(t target) []*call {
	var out []*call
	for _, k := range t.links() {
		out = append(out, setup(t.res.Name, "forget-peer", t.res.Name, peerID(k), "--only-key"))
	}
	return out
}
