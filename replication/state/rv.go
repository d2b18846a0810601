package state

// RV is enum drbd_state_rv, the result of a requested state change. The value is sent as an s32 in
// P_STATE_CHG_REPLY, and drbdsetup gives it as the reason for its exit. As in DRBD, the result of a command may also be
// one of the errors of enum drbd_ret_code, which are large positive numbers. So only OK tells a success.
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

// noError is NO_ERROR of enum drbd_ret_code. The errors of that enum follow it.
const noError RV = 101

// OK tells whether the change was made (or nothing had to be done).
func (r RV) OK() bool { return r >= SSSuccess && r <= noError }
