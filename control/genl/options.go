package genl

import (
	"slices"
	"strconv"

	"github.com/urbd/urbd/control/internal/option"
)

// Options that a configuration file may hold too.
var (
	// ResourceOptions are the options section: new-resource, resource-options.
	ResourceOptions = fromTable(option.GroupResource, NestResourceOpts, func() Set { return new(ResourceOpts) })

	// DiskOptions are the device-local part of the disk section: attach, disk-options.
	DiskOptions = fromTable(option.GroupDisk, NestDiskConf, func() Set { return new(DiskConf) },
		Option{Name: "bitmap", Field: 27, Kind: Boolean, Default: 1})

	// DeviceOptions are the device part of the disk section: new-minor.
	DeviceOptions = fromTable(option.GroupDevice, NestDeviceConf, func() Set { return new(DeviceConf) })

	// PeerDeviceOptions are the resync part of the disk section: peer-device-options.
	PeerDeviceOptions = fromTable(option.GroupPeerDevice, NestPeerDeviceOpts, func() Set { return new(PeerDeviceConf) })

	// NetOptions are the net section: new-peer, net-options.
	NetOptions = fromTable(option.GroupNet, NestNetConf, func() Set { return new(NetConf) })
)

// fromTable makes an OptionSet of the rows of a group. more are further options, which a configuration file cannot
// have.
func fromTable(g option.Group, nest Nest, empty func() Set, more ...Option) *OptionSet {
	set := &OptionSet{Nest: nest, New: empty}
	for _, row := range option.Options(g) {
		set.Options = append(set.Options, fromRow(row))
	}
	set.Options = append(set.Options, more...)
	return set
}

func fromRow(row *option.Option) Option {
	o := Option{Name: row.Name, Field: row.Attr.Code, Min: row.Min, Max: row.Max, Unit: row.Counts, Fixed: row.CreateOnly, IsIdle: !row.Implemented, Help: row.About()}
	for i, name := range row.Values {
		o.Symbols = append(o.Symbols, Symbol{name, row.Code(i)})
	}
	switch row.Type {
	case option.TypeBool:
		o.Kind, o.Symbols = Boolean, nil
	case option.TypeEnum:
		o.Kind = Handler
	case option.TypeSymbolic:
		o.Kind = NumericOrSymbol
	case option.TypeString:
		o.Kind = String
		return o
	}
	switch row.Unit {
	case option.UnitKiB:
		o.Prefix = 'k'
	case option.UnitSector:
		o.Prefix = 's'
	}
	if i := slices.Index(row.Values, row.Default); i >= 0 {
		o.Default = row.Code(i)
		return o
	}
	var err error
	if o.Default, err = strconv.ParseInt(row.Default, 10, 64); err != nil {
		panic("genl: default of " + row.Name + ": " + err.Error())
	}
	return o
}

const sectorsMax = 1 << 41 // 512-byte sectors: 1 PiB

// Parameters of single commands.
var (
	RoleOptions = &OptionSet{NestSetRoleParms, func() Set { return new(SetRoleParms) }, []Option{
		{Name: "force", Field: 1, Kind: Boolean},
	}}
	ResizeOptions = &OptionSet{NestResizeParms, func() Set { return new(ResizeParms) }, []Option{
		{Name: "size", Field: 1, Max: sectorsMax, Prefix: 's', Unit: "bytes"},
		{Name: "assume-peer-has-space", Field: 2, Kind: Boolean},
		{Name: "assume-clean", Field: 3, Kind: Boolean},
		{Name: "al-stripes", Field: 4, Min: 1, Max: 1024, Default: 1},
		{Name: "al-stripe-size-kB", Field: 5, Min: 4, Max: 16777216, Default: 32, Prefix: 'k'},
	}}
	VerifyOptions = &OptionSet{NestStartOVParms, func() Set { return new(StartOVParms) }, []Option{
		{Name: "start", Field: 1, Max: sectorsMax, Prefix: 's', Unit: "bytes"},
		{Name: "stop", Field: 2, Max: sectorsMax, Prefix: 's', Unit: "bytes"},
	}}
	NewUUIDOptions = &OptionSet{NestNewCUUIDParms, func() Set { return new(NewCUUIDParms) }, []Option{
		{Name: "clear-bitmap", Field: 1, Kind: Boolean},
		{Name: "force-resync", Field: 2, Kind: Boolean},
	}}
	DisconnectOptions = &OptionSet{NestDisconnectParms, func() Set { return new(DisconnectParms) }, []Option{
		{Name: "force", Field: 1, Kind: Boolean},
	}}
	DetachOptions = &OptionSet{NestDetachParms, func() Set { return new(DetachParms) }, []Option{
		{Name: "force", Field: 1, Kind: Boolean},
		{Name: "diskless", Field: 2, Kind: Boolean},
	}}
	ConnectOptions = &OptionSet{NestConnectParms, func() Set { return new(ConnectParms) }, []Option{
		{Name: "tentative", Field: 1, Kind: Boolean},
		{Name: "discard-my-data", Field: 2, Kind: Boolean},
	}}
	InvalidateOptions = &OptionSet{NestInvalidateParms, func() Set { return new(InvalidateParms) }, []Option{
		{Name: "sync-from-peer-node-id", Field: 1, Min: -1, Max: 32, Default: -1},
		{Name: "reset-bitmap", Field: 2, Kind: Boolean, Default: 1},
	}}
	InvalPeerOptions = &OptionSet{NestInvalPeerParms, func() Set { return new(InvalPeerParms) }, []Option{
		{Name: "reset-bitmap", Field: 1, Kind: Boolean, Default: 1},
	}}
	SuspendIOOptions = &OptionSet{NestSuspendIOParms, func() Set { return new(SuspendIOParms) }, []Option{
		{Name: "bdev-freeze", Field: 1, Kind: Boolean, Default: 1},
	}}
)
