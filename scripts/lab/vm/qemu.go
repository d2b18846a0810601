package vm

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// qemuArgs is the machine: work holds initramfs and disks, result is shared.
func (c *Config) qemuArgs(k Kernel, work, result string) ([]string, error) {
	a := []string{
		// q35: the older machine's interrupt links take 0.3 s for each device.
		"-machine", "q35", "-nodefaults", "-no-user-config", "-no-reboot", "-display", "none",
		"-smp", fmt.Sprint(c.CPUs), "-m", fmt.Sprint(c.MemMB),
		"-kernel", k.Image, "-initrd", filepath.Join(work, "initramfs"), "-append", c.kernelParameters(),
		"-device", "isa-debug-exit,iobase=0xf4,iosize=0x04",
		"-device", "virtio-rng-pci",
		"-serial", "file:" + filepath.Join(result, "console.log"),
	}
	a = append(a, accel(c.Accel)...)
	if c.Shell {
		a = append(a, "-chardev", "stdio,id=shell,signal=off", "-serial", "chardev:shell")
	} else {
		a = append(a, portArgs()...)
	}
	a = append(a, folder("root", "/", true)...)
	a = append(a, folder("modules", k.Modules, true)...)
	a = append(a, folder("result", result, false)...)
	for i, dir := range c.Shares {
		a = append(a, folder(fmt.Sprintf("share%d", i), dir, false)...)
	}
	if c.Tap != "" {
		a = append(a, "-netdev", "tap,id=net,script=no,downscript=no,ifname="+escape(c.Tap), "-device", "virtio-net-pci,netdev=net,romfile=")
	}
	for i := range c.Disks {
		d, err := c.Disks[i].args(work, i)
		if err != nil {
			return nil, err
		}
		a = append(a, d...)
	}
	return a, nil
}

// accel is what executes the guest's instructions. Five-level page tables would cost
// a fifth of every exec. With ERMS the kernel copies to and from user space, and clears
// pages, by "rep movsb" and "rep stosb": on a real processor the fastest way, but the
// emulator does them byte by byte, eight times as slowly as without.
//
// QEMU 7.2 may fill all of EFLAGS with an earlier operand when it emulates cmpxchg16b. The kernel's allocator
// uses that instruction, and a long run then dies of a double fault. Without cx16 the kernel takes other code.
// A guest that counts instructions keeps cx16, because it has to run the code of a real machine.
func accel(kind string) []string {
	const cpu = "max,la57=off,erms=off"
	switch kind {
	case "kvm":
		return []string{"-accel", "kvm", "-cpu", "host"}
	case "icount":
		return []string{"-accel", "tcg,thread=single", "-icount", "shift=1", "-cpu", cpu}
	case "icount-warp":
		return []string{"-accel", "tcg,thread=single", "-icount", "shift=1,sleep=off", "-cpu", cpu}
	}
	return []string{"-accel", "tcg,thread=multi", "-cpu", cpu + ",cx16=off"}
}

// kernelParameters: on a loaded host the watchdog would find the emulated TSC unstable.
// Programs and libraries always lie at the same addresses, or the emulator would
// translate them anew each time: starting a program takes half as long.
func (c *Config) kernelParameters() string {
	s := "console=ttyS0 quiet panic=-1 oops=panic mitigations=off norandmaps tsc=nowatchdog no_timer_check drbd.usermode_helper=disabled"
	if c.Hung > 0 {
		s += fmt.Sprintf(" sysctl.kernel.hung_task_panic=1 sysctl.kernel.hung_task_timeout_secs=%d", int(c.Hung.Seconds()))
	}
	if c.Append != "" {
		s += " " + c.Append
	}
	return s
}

// portArgs are the ports for the command's output. QEMU inherits the write ends
// of two pipes as descriptors 3 and 4.
// append=on keeps QEMU from truncating what is a pipe. Each port that the device could have
// adds two descriptors to every poll of QEMU, so it has only ours and the reserved port 0.
func portArgs() []string {
	a := []string{"-device", "virtio-serial-pci,max_ports=3"}
	for i, name := range []string{"stdout", "stderr"} {
		a = append(a, "-add-fd", fmt.Sprintf("fd=%d,set=%d", 3+i, 1+i),
			"-chardev", fmt.Sprintf("file,id=%s,append=on,path=/dev/fdset/%d", name, 1+i),
			"-device", fmt.Sprintf("virtserialport,chardev=%[1]s,name=%[1]s", name))
	}
	return a
}

// folder exports dir of the host under a 9p mount tag. What is mounted below it
// comes along; multidevs=remap keeps the inode numbers apart.
func folder(tag, dir string, readonly bool) []string {
	opt := fmt.Sprintf("local,id=%s,path=%s,security_model=none,multidevs=remap", tag, escape(dir))
	if readonly {
		opt += ",readonly=on"
	}
	return []string{"-fsdev", opt, "-device", fmt.Sprintf("virtio-9p-pci,fsdev=%[1]s,mount_tag=%[1]s", tag)}
}

func (d Disk) args(work string, i int) ([]string, error) {
	host, cache, block := "cache=unsafe", "off", d.Block // what a killed QEMU wrote stays
	if d.Volatile {
		cache = "on"
	}
	file := d.File
	switch {
	case d.NBD != "":
		host, cache, file = "cache=writeback", "on", "nbd:unix:"+d.NBD
	case file == "":
		file = filepath.Join(work, fmt.Sprintf("disk%d", i))
		fallthrough
	default:
		if err := sparse(file, d.Size); err != nil {
			return nil, err
		}
	}
	if block == 0 {
		block = 512
	}
	return []string{
		"-drive", fmt.Sprintf("if=none,id=disk%d,format=raw,%s,discard=unmap,file=%s", i, host, escape(file)),
		"-device", fmt.Sprintf("virtio-blk-pci,drive=disk%[1]d,serial=disk%[1]d,write-cache=%[2]s,logical_block_size=%[3]d,physical_block_size=%[4]d",
			i, cache, block, max(block, 4096)),
	}, nil
}

// sparse makes file of size bytes, or checks that an existing one has that size.
func sparse(file string, size int64) error {
	f, err := os.OpenFile(file, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		return err
	}
	if st.Size() != 0 && st.Size() != size {
		return fmt.Errorf("guest: disk file %s has %d bytes, asked for %d", file, st.Size(), size)
	}
	return f.Truncate(size)
}

// escape doubles commas, which separate options on QEMU's command line.
func escape(s string) string {
	out := make([]byte, 0, len(s))
	for i := range len(s) {
		out = append(out, s[i])
		if s[i] == ',' {
			out = append(out, ',')
		}
	}
	return string(out)
}

func findQEMU() (string, error) {
	p, err := exec.LookPath("qemu-system-x86_64")
	if err != nil {
		return "", fmt.Errorf("guest: no qemu-system-x86_64 here; run scripts/deps (package qemu-system-x86)")
	}
	return p, nil
}
