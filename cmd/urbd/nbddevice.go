package main

import (
	"errors"
	"flag"
	"fmt"
	"io"

	"github.com/urbd/urbd/cmd/urbd/internal/nbddevice"
)

const nbdDeviceUsage = `Usage: urbd nbd-device SOCKET /dev/nbdN

Makes a block device of a volume that is a socket, by the kernel's NBD driver,
and stays to connect it again if the daemon crashes: I/O waits for up to a
minute then. It ends with "nbd-client -d /dev/nbdN". If it is ended before,
the device stays, without that protection.

Example:
  modprobe nbd
  systemd-run -p Type=notify urbd nbd-device /run/urbd/nbd/1.sock /dev/nbd0
  mount -o _netdev /dev/nbd0 /mnt
`

func nbdDevice(args []string, out, errs io.Writer) error {
	f := flag.NewFlagSet("urbd nbd-device", flag.ContinueOnError)
	f.SetOutput(errs)
	f.Usage = func() { fmt.Fprint(errs, nbdDeviceUsage) }
	if err := f.Parse(args); err != nil {
		return err
	}
	if f.NArg() != 2 {
		return errors.New("nbd-device needs a socket and a device. Nothing was done; see urbd nbd-device --help")
	}
	device := f.Arg(1)
	d, err := nbddevice.Connect(f.Arg(0), device)
	if err != nil {
		return err
	}
	say := func(what string) { fmt.Fprintf(out, "%s: %s\n", device, what) }
	if err := d.Tune(); err != nil {
		fmt.Fprintf(errs, "%s: %v: a signal to a program that writes may cost it the connection; run this where /sys can be written\n", device, err)
	}
	say("connected")
	_ = notify("READY=1") // the device works all the same
	return d.Keep(say)
}
