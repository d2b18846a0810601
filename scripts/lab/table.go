package lab

import "fmt"

// Reset gives the disk its first size and makes it work. It needs Options.Flakey.
func (d *Disk) Reset() error {
	d.now = 0
	if !d.changed {
		return nil
	}
	d.changed = false
	return d.trySwap("--table", d.linear())
}

// Resize makes the disk sectors (512 bytes) long, at most as long as it was made.
func (d *Disk) Resize(sectors int64) error {
	if sectors > d.sectors {
		return fmt.Errorf("lab: disk %s has %d sectors, not %d", d.name, d.sectors, sectors)
	}
	d.now, d.changed = sectors, true
	return d.trySwap("--table", d.linear())
}

// Suspend makes requests wait until Resume.
func (d *Disk) Suspend() error { return try("dmsetup", "suspend", "--nolockfs", "--noflush", d.name) }

// Resume ends Suspend.
func (d *Disk) Resume() error { return try("dmsetup", "resume", d.name) }

// Failing tells whether the disk was told to fail.
func (d *Disk) Failing() bool { return d.failing }

// trySwap gives the dm device another table; resume suspends it for that.
func (d *Disk) trySwap(table ...string) error {
	if err := try(append([]string{"dmsetup", "load", d.name}, table...)...); err != nil {
		return err
	}
	return try("dmsetup", "resume", "--nolockfs", d.name)
}

// length is the size of the disk in sectors as it is now.
func (d *Disk) length() int64 {
	if d.now > 0 {
		return d.now
	}
	return d.sectors
}
