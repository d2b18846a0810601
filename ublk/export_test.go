package ublk

import (
	"context"
	"unsafe"

	"github.com/urbd/urbd/ublk/uapi"
)

// GetParams returns the parameters as the driver has them, and the device
// numbers once the disk is there.
func (c *Controller) GetParams(ctx context.Context, id int) (uapi.Params, error) {
	p := uapi.Params{Len: uint32(unsafe.Sizeof(uapi.Params{}))}
	err := c.do(ctx, uapi.CmdGetParams, forDev(id, 0), bytesOf(&p))
	return p, err
}

// Linux68 is a controller whose DEL_DEV_ASYNC has a number that the driver does not know, as on Linux 6.8.
type Linux68 struct{ *Controller }

func (c Linux68) DeleteAsync(ctx context.Context, id int) error {
	return c.do(ctx, uapi.CmdDelDevAsync|0xff, forDev(id, 0), nil)
}
