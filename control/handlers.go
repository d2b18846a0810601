package control

import "github.com/urbd/urbd/control/genl"

// A handler answers one command. names is true if the command hands out names, minors or addresses that must be unique
// over all resources.
type handler struct {
	do    func(*request) Result
	names bool
}

func init() {
	for cmd, h := range handlers {
		handlers[cmd] = handler{func(q *request) Result { return q.advised(h.do(q)) }, h.names}
	}
}

var handlers = map[genl.Command]handler{
	genl.CmdNewResource:    {(*request).newResource, true},
	genl.CmdDelResource:    {(*request).delResource, true},
	genl.CmdRenameResource: {(*request).renameResource, true},
	genl.CmdResourceOpts:   {(*request).resourceOpts, false},
	genl.CmdPrimary:        {(*request).primary, false},
	genl.CmdSecondary:      {(*request).secondary, false},
	genl.CmdDown:           {(*request).down, false},
	genl.CmdForgetPeer:     {(*request).forgetPeer, false},
	genl.CmdTellService:    {(*request).tellService, false},
	genl.CmdScrub:          {(*request).scrub, false},
	genl.CmdGetScrubs:      {(*request).scrub, false},
	genl.CmdRestore:        {(*request).restore, false},

	genl.CmdNewMinor:    {(*request).newMinor, true},
	genl.CmdDelMinor:    {(*request).delMinor, false},
	genl.CmdChecksums:   {(*request).checksums, false},
	genl.CmdAttach:      {(*request).attach, false},
	genl.CmdChgDiskOpts: {(*request).diskOpts, false},
	genl.CmdDetach:      {(*request).detach, false},
	genl.CmdResize:      {(*request).resize, false},
	genl.CmdNewCUUID:    {(*request).newCurrentUUID, false},
	genl.CmdInvalidate:  {(*request).invalidate, false},
	genl.CmdSuspendIO:   {(*request).suspendIO, false},
	genl.CmdResumeIO:    {(*request).resumeIO, false},
	genl.CmdOutdate:     {(*request).outdate, false},

	genl.CmdNewPeer:    {(*request).newPeer, false},
	genl.CmdDelPeer:    {(*request).delPeer, false},
	genl.CmdNewPath:    {(*request).newPath, true},
	genl.CmdDelPath:    {(*request).delPath, false},
	genl.CmdConnect:    {(*request).connect, false},
	genl.CmdDisconnect: {(*request).disconnect, false},
	genl.CmdChgNetOpts: {(*request).netOpts, false},

	genl.CmdChgPeerDeviceOpts: {(*request).peerDeviceOpts, false},
	genl.CmdInvalPeer:         {(*request).invalidatePeer, false},
	genl.CmdPauseSync:         {(*request).pauseSync, false},
	genl.CmdResumeSync:        {(*request).resumeSync, false},
	genl.CmdStartOV:           {(*request).startOV, false},
	genl.CmdGetTimeoutType:    {(*request).timeoutType, false},
}
