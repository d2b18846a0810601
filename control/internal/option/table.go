package option

// The tables below are in the order of DRBD's own, which is the order of
// "show", of help and of xml-help. Ranges and defaults are in the row's unit.

var onOff = []string{"no", "yes"}

func number(name string, lo, hi int64, def string, u Unit, counts string, a Attr) Option {
	return Option{Name: name, Type: TypeNumber, Unit: u, Min: lo, Max: hi, Default: def, Counts: counts, Attr: a}
}

func boolean(name, def string, a Attr) Option {
	return Option{Name: name, Type: TypeBool, Default: def, Values: onOff, Attr: a}
}

func enum(name, def string, a Attr, values ...string) Option {
	return Option{Name: name, Type: TypeEnum, Default: def, Values: values, Attr: a}
}

func text(name, def string, a Attr) Option {
	return Option{Name: name, Type: TypeString, Default: def, Attr: a}
}

// symbolic is a number that also has names: QOU_*.
func symbolic(name string, lo, hi int64, def string, a Attr, values ...string) Option {
	return coded(Option{Name: name, Type: TypeSymbolic, Min: lo, Max: hi, Default: def, Values: values, Attr: a}, 0, 1024, 1025)
}

// coded gives the values of an option numbers of their own.
func coded(o Option, codes ...int64) Option {
	o.Codes = codes
	return o
}

// done marks an option that urbd acts on.
func done(o Option) Option {
	o.Implemented = true
	return o
}

// says explains an option in a line or two: what it does, not what it may be.
func (o Option) says(help string) Option {
	o.Help = help
	return o
}

// fixed marks an option that only counts when its object is made.
func fixed(o Option) Option {
	o.CreateOnly = true
	return o
}

func clamped(o Option) Option {
	o.Clamp = true
	return o
}

// in puts rows into a section and a group.
func in(s Section, g Group, rows ...Option) []Option {
	for i := range rows {
		rows[i].Section, rows[i].Group = s, g
	}
	return rows
}

func res(code uint16, name string, width uint8) Attr {
	return Attr{"RESOURCE_OPTS", name, code, width}
}

func nc(code uint16, name string, width uint8) Attr { return Attr{"NET_CONF", name, code, width} }

func dc(code uint16, name string, width uint8) Attr { return Attr{"DISK_CONF", name, code, width} }

func dev(code uint16, name string, width uint8) Attr { return Attr{"DEVICE_CONF", name, code, width} }

func pd(code uint16, name string, width uint8) Attr {
	return Attr{"PEER_DEVICE_OPTS", name, code, width}
}

const tenths = "1/10 seconds"

// resourceOptions mirrors struct res_opts.
var resourceOptions = in(SectionOptions, GroupResource,
	done(text("cpu-mask", "", res(1, "cpu_mask", 0))).
		says("CPUs that the resource's thread may run on, as a hexadecimal mask."),
	done(enum("on-no-data-accessible", "io-error", res(2, "on_no_data", 32), "io-error", "suspend-io")).
		says("What happens to I/O when no node has good data: it fails, or waits for a disk or a peer."),
	done(boolean("auto-promote", "yes", res(3, "auto_promote", 1))).
		says("Opening a device makes the node Primary, closing it Secondary."),
	number("peer-ack-window", 2048, 204800, "4096", UnitSector, "bytes", res(5, "peer_ack_window", 32)).
		says("How much may be written before a third node is told that all have it."),
	number("peer-ack-delay", 1, 10000, "100", UnitOne, "milliseconds", res(8, "peer_ack_delay", 32)).
		says("A third node is told after this pause in the writing, too, that all have it."),
	done(number("twopc-timeout", 50, 600, "300", UnitOne, tenths, res(6, "twopc_timeout", 32))).
		says("Limit for a change that all nodes have to agree to."),
	done(number("twopc-retry-timeout", 1, 50, "1", UnitOne, tenths, res(7, "twopc_retry_timeout", 32))).
		says("Pause after two nodes wanted to change something at once."),
	done(number("auto-promote-timeout", 0, 600, "20", UnitOne, tenths, res(9, "auto_promote_timeout", 32))).
		says("How long an open waits until the node can be Primary."),
	number("max-io-depth", 4, 4294967295, "8000", UnitOne, "", res(10, "nr_requests", 32)).
		says("Requests under way on a volume."),
	done(symbolic("quorum", 1, 32, "off", res(11, "quorum", 32), "off", "majority", "all")).
		says("How many nodes have to see each other for one to write. Of two nodes, a majority is both."),
	done(enum("on-no-quorum", "suspend-io", res(12, "on_no_quorum", 32), "io-error", "suspend-io")).
		says("What happens to I/O without quorum."),
	done(symbolic("quorum-minimum-redundancy", 1, 32, "off", res(13, "quorum_min_redundancy", 32), "off", "majority", "all")).
		says("How many nodes of the quorum need UpToDate disks."),
	done(enum("on-suspended-primary-outdated", "disconnect", res(14, "on_susp_primary_outdated", 32), "disconnect", "force-secondary")).
		says("What a Primary whose I/O is suspended does when it meets newer data."),
	boolean("drbd8-api-compatibility", "no", res(16, "explicit_drbd8_compat", 1)).
		says("Command lines and meta data as DRBD 8.4 has them."),
)

// netOptions mirrors struct net_conf. Policies after split brain and rr-conflict
// share enum drbd_after_sb_p; each takes some of it.
var netOptions = in(SectionNet, GroupNet,
	done(fixed(text("transport", "tcp", nc(35, "transport_name", 0)))).
		says("How the nodes are connected: tcp, or lb-tcp, which load-balance-paths implies."),
	done(fixed(boolean("load-balance-paths", "no", nc(42, "load_balance_paths", 1)))).
		says("All paths are used at the same time."),
	done(coded(enum("protocol", "C", nc(6, "wire_protocol", 32), "A", "B", "C"), 1, 2, 3)).
		says("When a write is complete: C when it is on both disks, B when it has arrived at the peer, A when it is on its way."),
	done(number("timeout", 1, 600, "60", UnitOne, tenths, nc(8, "timeout", 32))).
		says("Times ko-count, how long a peer may leave a write unanswered before it is disconnected."),
	done(number("max-epoch-size", 1, 20000, "2048", UnitOne, "", nc(15, "max_epoch_size", 32))).
		says("Writes between two barriers at most. Above 256, a pair of urbd under protocol C does not count those that both disks have done."),
	done(number("connect-int", 1, 120, "10", UnitOne, "seconds", nc(7, "connect_int", 32))).
		says("Time for an attempt to connect, and the pause before the next one."),
	done(number("ping-int", 1, 120, "10", UnitOne, "seconds", nc(9, "ping_int", 32))).
		says("An idle connection is tested this often."),
	done(number("sndbuf-size", 0, 134217728, "0", UnitOne, "bytes", nc(11, "sndbuf_size", 32))).
		says("Send buffer of the connection; 0 leaves it to the kernel."),
	done(number("rcvbuf-size", 0, 134217728, "0", UnitOne, "bytes", nc(12, "rcvbuf_size", 32))).
		says("Receive buffer of the connection; 0 leaves it to the kernel."),
	done(number("ko-count", 0, 200, "7", UnitOne, "", nc(13, "ko_count", 32))).
		says("Multiplies timeout; 0 waits for ever."),
	done(boolean("allow-two-primaries", "no", nc(24, "two_primaries", 1))).
		says("Both nodes may be Primary at the same time: for cluster file systems and live migration."),
	done(text("cram-hmac-alg", "", nc(2, "cram_hmac_alg", 0))).
		says("Digest by which the nodes prove that they know shared-secret. Without it nobody is asked."),
	done(text("shared-secret", "", nc(1, "shared_secret", 0))).
		says("What both nodes know. Give each resource its own."),
	done(enum("after-sb-0pri", "disconnect", nc(17, "after_sb_0p", 32), "disconnect", "discard-younger-primary", "discard-older-primary",
		"discard-zero-changes", "discard-least-changes", "discard-local", "discard-remote")).
		says("Whose changes are thrown away after a split brain when no node is Primary."),
	done(coded(enum("after-sb-1pri", "disconnect", nc(18, "after_sb_1p", 32), "disconnect", "consensus", "discard-secondary", "call-pri-lost-after-sb", "violently-as0p"), 0, 7, 8, 9, 10)).
		says("Whose changes are thrown away after a split brain when one node is Primary."),
	done(coded(enum("after-sb-2pri", "disconnect", nc(19, "after_sb_2p", 32), "disconnect", "call-pri-lost-after-sb", "violently-as0p"), 0, 9, 10)).
		says("Whose changes are thrown away after a split brain when both nodes are Primary."),
	done(boolean("always-asbp", "no", nc(27, "always_asbp", 1))).
		says("The policies after a split brain also count when the nodes do not know what they had in common."),
	done(coded(enum("rr-conflict", "disconnect", nc(20, "rr_conflict", 32), "disconnect", "call-pri-lost", "violently", "retry-connect", "auto-discard"), 0, 9, 10, 11, 12)).
		says("What happens when the Primary would have to take over the peer's data."),
	done(number("ping-timeout", 1, 300, "5", UnitOne, tenths, nc(10, "ping_timeo", 32))).
		says("How long the answer to a test of the connection may take."),
	done(text("data-integrity-alg", "", nc(3, "integrity_alg", 0))).
		says("Digest that each write carries over the network and is checked by. Costs CPU time."),
	boolean("tcp-cork", "yes", nc(26, "tcp_cork", 1)).
		says("Small packets are sent together."),
	done(enum("on-congestion", "block", nc(21, "on_congestion", 32), "block", "pull-ahead", "disconnect")).
		says("What happens when the network does not keep up with protocol A: writes wait, or the peer is left behind and synchronised later, or disconnected."),
	done(number("congestion-fill", 0, 20971520, "0", UnitSector, "bytes", nc(22, "cong_fill", 32))).
		says("The network is congested with this much under way; 0: never."),
	done(clamped(number("congestion-extents", 67, 65534, "1237", UnitOne, "", nc(23, "cong_extents", 32)))).
		says("The network is congested with this many extents of the activity log in use, too."),
	done(text("csums-alg", "", nc(5, "csums_alg", 0))).
		says("Digest by which a resync finds blocks that are equal already, and leaves them out."),
	done(boolean("csums-after-crash-only", "no", nc(33, "csums_after_crash_only", 1))).
		says("csums-alg is used only in the resync after a crash of the Primary."),
	done(text("verify-alg", "", nc(4, "verify_alg", 0))).
		says("Digest by which verify compares the disks. Without it there is no verify."),
	done(boolean("use-rle", "yes", nc(29, "use_rle", 1))).
		says("Bitmaps are sent compressed."),
	done(number("socket-check-timeout", 0, 300, "0", UnitOne, "", nc(34, "sock_check_timeo", 32))).
		says("How long a new connection may be silent before it is tested; 0: ping-timeout."),
	done(enum("fencing", "dont-care", nc(30, "fencing_policy", 32), "dont-care", "resource-only", "resource-and-stonith")).
		says("What a Primary does that loses its peer: nothing, call the handler fence-peer, or suspend I/O until that handler has ended."),
	done(number("max-buffers", 32, 131072, "2048", UnitOne, "", nc(36, "max_buffers", 32))).
		says("Pages of 4 KiB that a resync may have under way."),
	done(boolean("allow-remote-read", "yes", nc(37, "allow_remote_read", 1))).
		says("Reads may go to this peer."),
	done(boolean("tls", "no", nc(38, "tls", 1))).
		says("The connection is encrypted, with the certificates that /etc/tlshd.conf names."),
	done(text("tls-keyring", "", nc(41, "tls_keyring", 32))).
		says("Keyring of the kernel that has tls-privkey and tls-certificate."),
	done(text("tls-privkey", "", nc(39, "tls_privkey", 32))).
		says("Key in the kernel that has the private key of tls, in DER form."),
	done(text("tls-certificate", "", nc(40, "tls_certificate", 32))).
		says("Key in the kernel that has the certificate of tls, in DER form."),
	number("rdma-ctrl-rcvbuf-size", 0, 10485760, "0", UnitOne, "bytes", nc(43, "rdma_ctrl_rcvbuf_size", 32)).
		says("Receive buffer for control packets over RDMA."),
	number("rdma-ctrl-sndbuf-size", 0, 10485760, "0", UnitOne, "bytes", nc(44, "rdma_ctrl_sndbuf_size", 32)).
		says("Send buffer for control packets over RDMA."),
	done(text("_name", "", nc(31, "name", 0))).
		says("Name of the connection. urbdadm sets it to that of the peer."),
)

// diskOptions mirrors the options of struct disk_conf.
var diskOptions = in(SectionDisk, GroupDisk,
	done(fixed(number("size", 0, 1<<41, "0", UnitSector, "bytes", dc(4, "disk_size", 64)))).
		says("Size of the volume; 0: all that the disks have."),
	done(enum("on-io-error", "detach", dc(6, "on_io_error", 32), "pass_on", "call-local-io-error", "detach")).
		says("What happens to a disk that fails: it stays and applications see errors that the peer can't make good, or a handler is called, or it is detached."),
	boolean("disk-barrier", "no", dc(16, "disk_barrier", 1)).
		says("Writes are kept in order by barriers of the disk."),
	done(boolean("disk-flushes", "yes", dc(17, "disk_flushes", 1))).
		says("The cache of the disk is flushed where writes must stay in order. Turn it off only if a power failure spares that cache."),
	done(boolean("disk-drain", "yes", dc(18, "disk_drain", 1))).
		says("Without flushes, writes wait for each other where they must stay in order."),
	done(boolean("md-flushes", "yes", dc(19, "md_flushes", 1))).
		says("Meta data are flushed, too. Turn it off only where disk-flushes may be off."),
	done(Option{Name: "resync-after", Type: TypeMinor, Min: -1, Max: 1<<20 - 1, Default: "-1", Attr: dc(9, "resync_after", 32)}).
		says("Resource, or resource/volume, whose resync comes before that of this volume."),
	done(clamped(number("al-extents", 67, 65534, "1237", UnitOne, "", dc(10, "al_extents", 32)))).
		says("Areas of 4 MiB that are written to without an update of the meta data. After a crash of the Primary they are synchronised."),
	done(boolean("al-updates", "yes", dc(23, "al_updates", 1))).
		says("The activity log is kept. Without it a crash of the Primary leads to a full resync."),
	done(boolean("discard-zeroes-if-aligned", "yes", dc(24, "discard_zeroes_if_aligned", 1))).
		says("Discards are passed on to the disk, and only what it does not zero is written. With no, all is written with zeroes."),
	boolean("disable-write-same", "no", dc(26, "disable_write_same", 1)).
		says("The device does not offer WRITE SAME."),
	done(number("disk-timeout", 0, 6000, "0", UnitOne, tenths, dc(20, "disk_timeout", 32))).
		says("A disk that leaves a request unanswered for this long is given up; 0: never."),
	done(enum("read-balancing", "prefer-local", dc(21, "read_balancing", 32), "prefer-local", "prefer-remote",
		"round-robin", "least-pending", "when-congested-remote", "32K-striping", "64K-striping",
		"128K-striping", "256K-striping", "512K-striping", "1M-striping")).
		says("Which node's disk serves a read."),
	done(number("rs-discard-granularity", 0, 1048576, "0", UnitOne, "bytes", dc(25, "rs_discard_granularity", 32))).
		says("A resync discards areas of this size that are all zero, instead of writing them; 0: none."),
)

// deviceOptions mirrors struct device_conf; diskless is derived from "disk none". No
// command changes them later.
var deviceOptions = in(SectionDisk, GroupDevice,
	number("max-bio-size", 512, 1048576, "1048576", UnitOne, "", dev(1, "max_bio_size", 32)).
		says("Largest request to the device."),
	done(boolean("diskless", "no", dev(2, "intentional_diskless", 1))).
		says("This node has no disk for the volume. Comes from 'disk none'."),
	done(number("block-size", 512, 4096, "512", UnitOne, "", dev(3, "block_size", 32))).
		says("Smallest unit that the device can be read and written in."),
	done(number("discard-granularity", 0, 4294967295, "4294967295", UnitOne, "bytes", dev(4, "discard_granularity", 32))).
		says("Smallest unit that the device says it can discard; 0: it can't discard."),
)

// peerDeviceOptions mirrors struct peer_device_conf.
var peerDeviceOptions = in(SectionDisk, GroupPeerDevice,
	done(number("resync-rate", 1, 8<<20, "250", UnitKiB, "bytes/second", pd(1, "resync_rate", 32))).
		says("Speed of a resync at its start, and all the time if c-plan-ahead is 0."),
	done(number("c-plan-ahead", 0, 300, "20", UnitOne, tenths, pd(2, "c_plan_ahead", 32))).
		says("How far ahead the speed of a resync is planned; 0: it is fixed."),
	done(number("c-delay-target", 1, 100, "10", UnitOne, tenths, pd(3, "c_delay_target", 32))).
		says("Delay of resync data that is aimed at if c-fill-target is 0."),
	done(number("c-fill-target", 0, 1<<20, "100", UnitSector, "bytes", pd(4, "c_fill_target", 32))).
		says("Resync data on the way that are aimed at; 0: go by c-delay-target."),
	done(number("c-max-rate", 0, 4<<20, "102400", UnitKiB, "bytes/second", pd(5, "c_max_rate", 32))).
		says("Limit of a resync's speed; 0: none."),
	done(number("c-min-rate", 0, 4<<20, "250", UnitKiB, "bytes/second", pd(6, "c_min_rate", 32))).
		says("What a resync gets at least beside applications; 0: applications do not slow it down."),
	done(boolean("bitmap", "yes", pd(7, "bitmap", 1))).
		says("Changes that this peer lacks are noted."),
	done(boolean("resync-without-replication", "yes", pd(8, "resync_without_replication", 1))).
		says("In a cluster of urbd, a resync copies old data first and new writes near its end."),
	done(boolean("peer-tiebreaker", "yes", pd(9, "peer_tiebreaker", 1))).
		says("This diskless peer counts for quorum."),
)

// startupOptions are read by the tools alone.
var startupOptions = in(SectionStartup, GroupStartup,
	done(number("wfc-timeout", 0, 300000, "0", UnitOne, "seconds", Attr{})).
		says("How long wait-connect waits for the peer; 0: for ever."),
	done(number("degr-wfc-timeout", 0, 300000, "0", UnitOne, "seconds", Attr{})).
		says("How long if the peer was missing before; never longer than wfc-timeout."),
	done(number("outdated-wfc-timeout", 0, 300000, "0", UnitOne, "seconds", Attr{})).
		says("How long if the peer's data were outdated; never longer than degr-wfc-timeout."),
	done(boolean("wait-after-sb", "no", Attr{})).
		says("wait-connect goes on waiting after a split brain."),
)

// proxyOptions belong to drbd-proxy, which urbd does not have.
var proxyOptions = in(SectionProxy, GroupProxy,
	number("memlimit", 0, 1<<40, "0", UnitOne, "bytes", Attr{}).
		says("Memory of DRBD Proxy."),
	number("read-loops", 0, 1<<31, "0", UnitOne, "", Attr{}).
		says("How often DRBD Proxy reads before it writes."),
	boolean("compression", "no", Attr{}).
		says("DRBD Proxy compresses."),
	number("bwlimit", 0, 1<<40, "0", UnitOne, "bytes/second", Attr{}).
		says("Limit of DRBD Proxy's speed."),
	number("sndbuf-size", 0, 134217728, "0", UnitOne, "bytes", Attr{}).
		says("Send buffer of DRBD Proxy."),
	number("rcvbuf-size", 0, 134217728, "0", UnitOne, "bytes", Attr{}).
		says("Receive buffer of DRBD Proxy."),
	number("ping-timeout", 1, 300, "5", UnitOne, tenths, Attr{}).
		says("How long DRBD Proxy waits for an answer."),
)

// handlerOptions are the programs that the server starts.
var handlerOptions = in(SectionHandlers, GroupHandler,
	done(text("pri-on-incon-degr", "", Attr{})).
		says("The node is Primary, and there are no good data any more."),
	done(text("pri-lost-after-sb", "", Attr{})).
		says("The Primary lost a split brain and has to go."),
	done(text("pri-lost", "", Attr{})).
		says("The Primary would have to take over the peer's data."),
	done(text("initial-split-brain", "", Attr{})).
		says("Split brain was found; a policy may end it."),
	done(text("split-brain", "", Attr{})).
		says("Split brain was found, and no policy ends it."),
	done(text("outdate-peer", "", Attr{})).
		says("Old name of fence-peer."),
	done(text("fence-peer", "", Attr{})).
		says("The Primary has lost its peer, which must not become Primary now. Its exit code says what came of that."),
	done(text("unfence-peer", "", Attr{})).
		says("The peer is in sync again and may become Primary."),
	done(text("local-io-error", "", Attr{})).
		says("The disk has failed."),
	done(text("before-resync-target", "", Attr{})).
		says("A resync to this node is about to begin, and waits for the handler: for a snapshot."),
	done(text("after-resync-target", "", Attr{})).
		says("A resync to this node has ended."),
	done(text("before-resync-source", "", Attr{})).
		says("A resync from this node is about to begin, and waits for the handler."),
	done(text("out-of-sync", "", Attr{})).
		says("A verify has found blocks that differ."),
	done(text("quorum-lost", "", Attr{})).
		says("The node has lost quorum."),
	done(text("disconnected", "", Attr{})).
		says("The connection has ended."),
)
