package session

// This file has the lifetime of a session, and what the two nodes have said about the connection as a whole.

// Session is the state of one connection, from its start to its end.
type Session struct {
	isOpen      bool
	isEndAgreed bool
	isEndNews   bool // The session has begun, and ReportEnd has not been called.

	peerVerifyAlg      string
	knowsPeerVerifyAlg bool

	peer    protocol
	pings   pings
	watch   watch
	sending sending
}

// protocol is what the peer's P_PROTOCOL has said.
type protocol struct {
	isKnown, discards, isDryRun bool
}

// None returns the session of a connection that has never been up. It has ended, and has no end to report.
func None() *Session { return &Session{} }

// Begin returns the session of a connection that has just come up.
func Begin(now int64) *Session {
	return &Session{isOpen: true, isEndNews: true, pings: pings{lastControl: now, lastData: now}, watch: watch{progressAt: now}}
}

// End ends the session, and drops its waiters. It may be called again.
func (s *Session) End() {
	s.isOpen, s.pings.waiters, s.pings.oldestAt, s.watch.conflictAt = false, nil, 0, 0
}

// HasEnded reports whether the connection has broken or was given up.
func (s *Session) HasEnded() bool { return !s.isOpen }

// ReportEnd returns true once for each session that has begun. The caller then tells the administrator of its end.
func (s *Session) ReportEnd() (isNews bool) {
	if s.isOpen {
		panic("session: the end of a session is reported that still lasts")
	}
	isNews, s.isEndNews = s.isEndNews, false
	return isNews
}

// AgreeToEnd notes that both nodes have agreed to disconnect.
func (s *Session) AgreeToEnd() { s.isEndAgreed = true }

// IsEndAgreed reports whether both nodes have agreed to disconnect. The peer's later packets are then ignored.
func (s *Session) IsEndAgreed() bool { return s.isEndAgreed }

// ProtocolAccepted notes a P_PROTOCOL that fits our options, with the peer's flags discard-my-data and dry-run.
func (s *Session) ProtocolAccepted(discards, isDryRun bool) {
	s.mustBeOpen()
	s.peer = protocol{isKnown: true, discards: discards, isDryRun: isDryRun}
}

// KnowsProtocol reports whether the peer's P_PROTOCOL has been accepted. No other packet of the data stream is handled
// before it.
func (s *Session) KnowsProtocol() bool { return s.peer.isKnown }

// HandshakeEnded clears the peer's discard-my-data, which would otherwise reverse a later resync.
func (s *Session) HandshakeEnded() { s.peer.discards = false }

// PeerDiscards reports whether the peer gives up its data in this handshake.
func (s *Session) PeerDiscards() bool { return s.peer.discards }

// IsDryRun reports whether the peer only wants to see what the handshake would decide.
func (s *Session) IsDryRun() bool { return s.peer.isDryRun }

// PeerVerifiesBy notes the verify-alg that the peer has now.
func (s *Session) PeerVerifiesBy(alg string) { s.peerVerifyAlg, s.knowsPeerVerifyAlg = alg, true }

// PeerVerifyAlg returns the peer's verify-alg, which is "" if it has none. A witness never announces one.
func (s *Session) PeerVerifyAlg() (alg string, isKnown bool) {
	return s.peerVerifyAlg, s.knowsPeerVerifyAlg
}

func (s *Session) mustBeOpen() {
	if !s.isOpen {
		panic("session: a packet is taken after the end of its connection")
	}
}
