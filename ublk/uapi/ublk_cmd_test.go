package uapi

import (
	"testing"
	"unsafe"
)

// TestLayout compares with what a C compiler says of linux/ublk_cmd.h.
func TestLayout(t *testing.T) {
	var (
		c CtrlCmd
		d DevInfo
		p Params
		e IODesc
		i IOCmd
	)
	for _, tt := range []struct {
		field     string
		got, want uintptr
	}{
		{"ublksrv_ctrl_cmd", unsafe.Sizeof(c), 32},
		{"ublksrv_ctrl_cmd.queue_id", unsafe.Offsetof(c.QueueID), 4},
		{"ublksrv_ctrl_cmd.len", unsafe.Offsetof(c.Len), 6},
		{"ublksrv_ctrl_cmd.addr", unsafe.Offsetof(c.Addr), 8},
		{"ublksrv_ctrl_cmd.data", unsafe.Offsetof(c.Data), 16},
		{"ublksrv_ctrl_cmd.dev_path_len", unsafe.Offsetof(c.DevPathLen), 24},
		{"ublksrv_ctrl_cmd.reserved", unsafe.Offsetof(c.Reserved), 28},
		{"ublksrv_ctrl_dev_info", unsafe.Sizeof(d), 64},
		{"ublksrv_ctrl_dev_info.queue_depth", unsafe.Offsetof(d.QueueDepth), 2},
		{"ublksrv_ctrl_dev_info.state", unsafe.Offsetof(d.State), 4},
		{"ublksrv_ctrl_dev_info.max_io_buf_bytes", unsafe.Offsetof(d.MaxIOBufBytes), 8},
		{"ublksrv_ctrl_dev_info.dev_id", unsafe.Offsetof(d.DevID), 12},
		{"ublksrv_ctrl_dev_info.ublksrv_pid", unsafe.Offsetof(d.SrvPID), 16},
		{"ublksrv_ctrl_dev_info.flags", unsafe.Offsetof(d.Flags), 24},
		{"ublksrv_ctrl_dev_info.ublksrv_flags", unsafe.Offsetof(d.SrvFlags), 32},
		{"ublksrv_ctrl_dev_info.owner_uid", unsafe.Offsetof(d.OwnerUID), 40},
		{"ublk_params", unsafe.Sizeof(p), 112},
		{"ublk_params.basic", unsafe.Offsetof(p.Basic), 8},
		{"ublk_param_basic", unsafe.Sizeof(p.Basic), 32},
		{"ublk_param_basic.logical_bs_shift", unsafe.Offsetof(p.Basic.LogicalBSShift), 4},
		{"ublk_param_basic.io_min_shift", unsafe.Offsetof(p.Basic.IOMinShift), 7},
		{"ublk_param_basic.max_sectors", unsafe.Offsetof(p.Basic.MaxSectors), 8},
		{"ublk_param_basic.dev_sectors", unsafe.Offsetof(p.Basic.DevSectors), 16},
		{"ublk_params.discard", unsafe.Offsetof(p.Discard), 40},
		{"ublk_param_discard", unsafe.Sizeof(p.Discard), 20},
		{"ublk_param_discard.max_write_zeroes_sectors", unsafe.Offsetof(p.Discard.MaxWriteZeroesSectors), 12},
		{"ublk_param_discard.max_discard_segments", unsafe.Offsetof(p.Discard.MaxSegments), 16},
		{"ublk_params.devt", unsafe.Offsetof(p.Devt), 60},
		{"ublk_param_devt", unsafe.Sizeof(p.Devt), 16},
		{"ublk_params.zoned", unsafe.Offsetof(p.Zoned), 76},
		{"ublk_param_zoned", unsafe.Sizeof(p.Zoned), 32},
		{"ublksrv_io_desc", unsafe.Sizeof(e), 24},
		{"ublksrv_io_desc.nr_sectors", unsafe.Offsetof(e.NrSectors), 4},
		{"ublksrv_io_desc.start_sector", unsafe.Offsetof(e.StartSector), 8},
		{"ublksrv_io_desc.addr", unsafe.Offsetof(e.Addr), 16},
		{"ublksrv_io_cmd", unsafe.Sizeof(i), 16},
		{"ublksrv_io_cmd.tag", unsafe.Offsetof(i.Tag), 2},
		{"ublksrv_io_cmd.result", unsafe.Offsetof(i.Result), 4},
		{"ublksrv_io_cmd.addr", unsafe.Offsetof(i.Addr), 8},
	} {
		if tt.got != tt.want {
			t.Errorf("%s: %d, want %d", tt.field, tt.got, tt.want)
		}
	}
}

func TestCommandNumbers(t *testing.T) {
	for _, tt := range []struct {
		name      string
		got, want CmdOp
	}{
		{"GET_DEV_INFO", CmdGetDevInfo, 0x80207502},
		{"ADD_DEV", CmdAddDev, 0xc0207504},
		{"DEL_DEV", CmdDelDev, 0xc0207505},
		{"START_DEV", CmdStartDev, 0xc0207506},
		{"STOP_DEV", CmdStopDev, 0xc0207507},
		{"SET_PARAMS", CmdSetParams, 0xc0207508},
		{"GET_PARAMS", CmdGetParams, 0x80207509},
		{"START_USER_RECOVERY", CmdStartUserRecovery, 0xc0207510},
		{"END_USER_RECOVERY", CmdEndUserRecovery, 0xc0207511},
		{"GET_FEATURES", CmdGetFeatures, 0x80207513},
		{"DEL_DEV_ASYNC", CmdDelDevAsync, 0x80207514},
		{"UPDATE_SIZE", CmdUpdateSize, 0xc0207515},
		{"FETCH_REQ", IOFetchReq, 0xc0107520},
		{"COMMIT_AND_FETCH_REQ", IOCommitAndFetchReq, 0xc0107521},
	} {
		if tt.got != tt.want {
			t.Errorf("%s: %#x, want %#x", tt.name, uint32(tt.got), uint32(tt.want))
		}
	}
}

func TestQueueMap(t *testing.T) {
	for _, tt := range []struct{ depth, page, size, stride int }{
		{1, 4096, 4096, 98304},
		{128, 4096, 4096, 98304},
		{171, 4096, 8192, 98304},
		{128, 65536, 65536, 131072},
	} {
		if n := QueueMapSize(tt.depth, tt.page); n != tt.size {
			t.Errorf("size(%d, %d) = %d, want %d", tt.depth, tt.page, n, tt.size)
		}
		if n := QueueMapStride(tt.page); n != tt.stride {
			t.Errorf("stride(%d) = %d, want %d", tt.page, n, tt.stride)
		}
	}
}
