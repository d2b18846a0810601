package state

// RV is enum drbd_state_rv, the result of a requested state change. Values of 1 and above mean success. The value is
// sent as an s32 in P_STATE_CHG_REPLY, and drbdsetup gives it as the reason for its exit.
type RV int32

// Results of a state change, DRBD's numbers.
const (
	SSCWNoNeed            RV = 4
	SSCWSuccess           RV = 3
	SSNothingToDo         RV = 2
	SSSuccess             RV = 1
	SSUnknownError        RV = 0
	SSTwoPrimaries        RV = -1
	SSNoUpToDateDisk      RV = -2
	SSNoLocalDisk         RV = -4
	SSNoRemoteDisk        RV = -5
	SSConnectedOutdates   RV = -6
	SSPrimaryNOP          RV = -7
	SSResyncRunning       RV = -8
	SSAlreadyStandAlone   RV = -9
	SSCWFailedByPeer      RV = -10
	SSIsDiskless          RV = -11
	SSDeviceInUse         RV = -12
	SSNoNetConfig         RV = -13
	SSNoVerifyAlg         RV = -14
	SSNeedConnection      RV = -15
	SSLowerThanOutdated   RV = -16
	SSNotSupported        RV = -17
	SSInTransientState    RV = -18
	SSConcurrentStChg     RV = -19
	SSOVolPeerPri         RV = -20
	SSInterrupted         RV = -21
	SSPrimaryReader       RV = -22
	SSTimeout             RV = -23
	SSWeaklyConnected     RV = -24
	SSNoQuorum            RV = -25
	SSAttachNoBitmap      RV = -26
	SSHandshakeDisconnect RV = -27
	SSHandshakeRetry      RV = -28
)

// OK tells whether the change was made (or nothing had to be done).
func (r RV) OK() bool { return r >= SSSuccess }
