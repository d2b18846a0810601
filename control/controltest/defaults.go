package controltest

import (
	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
)

// NewDiskConf returns the defaults of attach.
func NewDiskConf() (c control.DiskConf) {
	genl.DiskOptions.SetDefaults(&c)
	return c
}

// NewDeviceConf returns the defaults of new-minor.
func NewDeviceConf() (c control.DeviceConf) {
	genl.DeviceOptions.SetDefaults(&c)
	return c
}

// NewNetConf returns the defaults of new-peer.
func NewNetConf() (c control.NetConf) {
	genl.NetOptions.SetDefaults(&c)
	return c
}

// NewResourceOpts returns the defaults of new-resource.
func NewResourceOpts() (o control.ResourceOpts) {
	genl.ResourceOptions.SetDefaults(&o)
	return o
}
