package option

// The tables below are in the order of DRBD's own, which is the order of
// "show", of help and of xml-help. Ranges and defaults are in the row's unit.

// IsExampleSecret reports whether a shared-secret is that of an example that urbd was once shipped with.
func IsExampleSecret(secret string) bool {
	return secret == "any text that only these two know" || secret == "change me"
}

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

// unsetDiffers marks an option whose default in DRBD is unsafe, and holds only where it is written down.
func unsetDiffers(o Option) Option {
	o.UnsetDiffers = true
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
		says("The resource's thread runs only on these CPUs. The value is a hexadecimal mask with one bit for each CPU."),
	done(enum("on-no-data-accessible", "io-error", res(2, "on_no_data", 32), "io-error", "suspend-io")).
		says("When no UpToDate disk is in reach, I/O fails (io-error), or waits until one is back (suspend-io)."),
	done(boolean("auto-promote", "yes", res(3, "auto_promote", 1))).
		says("A program that opens a volume for writing makes the node Primary, and the last close makes it Secondary again."),
	done(number("peer-ack-window", 2048, 204800, "4096", UnitSector, "bytes", res(5, "peer_ack_window", 32))).
		says("The Primary of a cluster tells its peers which of them have its writes, at the latest when it has written this much."),
	done(number("peer-ack-delay", 1, 10000, "100", UnitOne, "milliseconds", res(8, "peer_ack_delay", 32))).
		says("The Primary of a cluster tells that at the latest when nothing has been written for this long. Up to the default, it does so at once. A higher value saves packets, and makes the resync after the loss of a Primary longer."),
	done(number("twopc-timeout", 50, 600, "300", UnitOne, tenths, res(6, "twopc_timeout", 32))).
		says("An attempt to have all nodes agree to a change is given up after this time. A promotion is then tried again."),
	done(number("twopc-retry-timeout", 1, 50, "1", UnitOne, tenths, res(7, "twopc_retry_timeout", 32))).
		says("When two nodes have proposed changes at the same time, they try again after this pause."),
	done(number("auto-promote-timeout", 0, 600, "20", UnitOne, tenths, res(9, "auto_promote_timeout", 32))).
		says("An open waits this long for the node to become Primary, for example while a peer still is."),
	number("max-io-depth", 4, 4294967295, "8000", UnitOne, "", res(10, "nr_requests", 32)).
		says("In DRBD, a volume has at most this many requests under way."),
	done(unsetDiffers(symbolic("quorum", 1, 32, "off", res(11, "quorum", 32), "off", "majority", "all"))).
		says("A node may write only while it reaches this many nodes, itself included. A number above half of the nodes keeps two partitions from writing. In a pair, a majority is both nodes. Without this option, three or more nodes have a majority once all have met, and a node of a pair is promoted only if its peer cannot have gone on alone. A written off lifts both."),
	done(enum("on-no-quorum", "suspend-io", res(12, "on_no_quorum", 32), "io-error", "suspend-io")).
		says("On a Primary that has lost quorum, I/O fails (io-error), or waits until quorum is back (suspend-io)."),
	done(symbolic("quorum-minimum-redundancy", 1, 32, "off", res(13, "quorum_min_redundancy", 32), "off", "majority", "all")).
		says("A node has quorum only while this many UpToDate disks are in reach, so that each write has that many copies. As in DRBD, a node that a tie-breaker lets keep its quorum is exempt."),
	done(enum("on-suspended-primary-outdated", "disconnect", res(14, "on_susp_primary_outdated", 32), "disconnect", "force-secondary")).
		says("When a Primary whose I/O is suspended finds that others have gone on without it, it waits for you (disconnect), or fails its requests and becomes Secondary (force-secondary)."),
	boolean("drbd8-api-compatibility", "no", res(16, "explicit_drbd8_compat", 1)).
		says("In DRBD 9, the resource behaves toward tools and meta data as it did in DRBD 8.4."),
)

// netOptions mirrors struct net_conf. Policies after split brain and rr-conflict
// share enum drbd_after_sb_p; each takes some of it.
var netOptions = in(SectionNet, GroupNet,
	done(fixed(text("transport", "tcp", nc(35, "transport_name", 0)))).
		says("The nodes are connected by tcp, or by lb-tcp, which uses several paths at once. load-balance-paths implies lb-tcp."),
	done(fixed(boolean("load-balance-paths", "no", nc(42, "load_balance_paths", 1)))).
		says("The connection uses all its paths at the same time, instead of one with the others standing by."),
	done(coded(enum("protocol", "C", nc(6, "wire_protocol", 32), "A", "B", "C"), 1, 2, 3)).
		says("A write is answered when it is on the disks of all connected nodes (C), when the peers have received it (B), or when it has been sent (A). With A and B a fail-over can lose answered writes."),
	done(number("timeout", 1, 600, "60", UnitOne, tenths, nc(8, "timeout", 32))).
		says("A peer is dropped if it leaves a write unanswered for this time multiplied by ko-count, which is 42 seconds by default."),
	done(number("max-epoch-size", 1, 20000, "2048", UnitOne, "", nc(15, "max_epoch_size", 32))).
		says("The Primary asks its peer to confirm the writes so far after at most this many. A smaller value shortens the resync after a broken connection. Above 256, a pair of urbd with protocol C does not count writes that both disks have done."),
	done(number("connect-int", 1, 120, "10", UnitOne, "seconds", nc(7, "connect_int", 32))).
		says("An attempt to connect may take this long, and the next attempt follows after the same time."),
	done(number("ping-int", 1, 120, "10", UnitOne, "seconds", nc(9, "ping_int", 32))).
		says("A node pings a peer from which it has heard nothing for this long."),
	done(number("sndbuf-size", 0, 134217728, "0", UnitOne, "bytes", nc(11, "sndbuf_size", 32))).
		says("This is the size of the connection's TCP send buffer. With 0, the kernel chooses it."),
	done(number("rcvbuf-size", 0, 134217728, "0", UnitOne, "bytes", nc(12, "rcvbuf_size", 32))).
		says("This is the size of the connection's TCP receive buffer. With 0, the kernel chooses it."),
	done(number("ko-count", 0, 200, "7", UnitOne, "", nc(13, "ko_count", 32))).
		says("A peer is dropped if it leaves a write unanswered for this many times the option timeout. With 0, the Primary waits for ever."),
	done(boolean("allow-two-primaries", "no", nc(24, "two_primaries", 1))).
		says("Two nodes may be Primary at the same time. Use it only for a cluster file system or a live migration: it destroys ext4 or XFS that both nodes mount."),
	done(text("cram-hmac-alg", "", nc(2, "cram_hmac_alg", 0))).
		says("On a connection in clear or with 'tls yes', the nodes prove with this hash algorithm, such as sha256, that they know shared-secret. Without it, kernel DRBD cannot prove the secret."),
	done(text("shared-secret", "", nc(1, "shared_secret", 0))).
		says("Only a peer that knows this password may connect. Set cram-hmac-alg or require-encryption with it. Give each resource a long, random secret of its own."),
	done(enum("after-sb-0pri", "disconnect", nc(17, "after_sb_0p", 32), "disconnect", "discard-younger-primary", "discard-older-primary",
		"discard-zero-changes", "discard-least-changes", "discard-local", "discard-remote")).
		says("This chooses whose changes are thrown away after a split brain if neither node is Primary. With disconnect, the nodes wait for you to choose."),
	done(coded(enum("after-sb-1pri", "disconnect", nc(18, "after_sb_1p", 32), "disconnect", "consensus", "discard-secondary", "call-pri-lost-after-sb", "violently-as0p"), 0, 7, 8, 9, 10)).
		says("This chooses whose changes are thrown away after a split brain if one node is Primary. With disconnect, the nodes wait for you to choose."),
	done(coded(enum("after-sb-2pri", "disconnect", nc(19, "after_sb_2p", 32), "disconnect", "call-pri-lost-after-sb", "violently-as0p"), 0, 9, 10)).
		says("This chooses whose changes are thrown away after a split brain if both nodes are Primary. With disconnect, the nodes wait for you to choose."),
	done(boolean("always-asbp", "no", nc(27, "always_asbp", 1))).
		says("The after-sb options also apply if the nodes cannot tell from which common data they have diverged."),
	done(coded(enum("rr-conflict", "disconnect", nc(20, "rr_conflict", 32), "disconnect", "call-pri-lost", "violently", "retry-connect", "auto-discard"), 0, 9, 10, 11, 12)).
		says("This chooses what happens if a resync would overwrite the data of a Primary. With disconnect, nothing is overwritten."),
	done(number("ping-timeout", 1, 300, "5", UnitOne, tenths, nc(10, "ping_timeo", 32))).
		says("A peer is dropped if it does not answer a ping within this time."),
	done(text("data-integrity-alg", "", nc(3, "integrity_alg", 0))).
		says("Each write is sent with a checksum of this algorithm, such as crc32c, and the peer checks it. That costs CPU time."),
	boolean("tcp-cork", "yes", nc(26, "tcp_cork", 1)).
		says("In DRBD, small packets are collected and sent together."),
	done(enum("on-congestion", "block", nc(21, "on_congestion", 32), "block", "pull-ahead", "disconnect")).
		says("When the network does not keep up under protocol A, writes wait (block), or the peer falls behind and is resynchronised later (pull-ahead), or it is dropped (disconnect). Writes always wait for a peer that the quorum needs."),
	done(number("congestion-fill", 0, 20971520, "0", UnitSector, "bytes", nc(22, "cong_fill", 32))).
		says("The network counts as congested when this much data is under way. With 0, the amount does not matter."),
	done(clamped(number("congestion-extents", 67, 65534, "1237", UnitOne, "", nc(23, "cong_extents", 32)))).
		says("The network also counts as congested when this many extents of the activity log are in use."),
	done(text("csums-alg", "", nc(5, "csums_alg", 0))).
		says("A resync first compares checksums of this algorithm, and sends only the blocks that differ. That saves network traffic and costs reads."),
	done(boolean("csums-after-crash-only", "no", nc(33, "csums_after_crash_only", 1))).
		says("csums-alg is used only for the resync after a crash of the Primary."),
	done(text("verify-alg", "", nc(4, "verify_alg", 0))).
		says("The command verify compares the disks by checksums of this algorithm, such as sha256. Without it, verify is refused."),
	done(boolean("use-rle", "yes", nc(29, "use_rle", 1))).
		says("The bitmap of changed blocks is compressed when it is sent to the peer."),
	done(number("socket-check-timeout", 0, 300, "0", UnitOne, "", nc(34, "sock_check_timeo", 32))).
		says("While the nodes connect, a new socket is checked after this many tenths of a second. With 0, ping-timeout is used."),
	done(enum("fencing", "dont-care", nc(30, "fencing_policy", 32), "dont-care", "resource-only", "resource-and-stonith")).
		says("A Primary that loses its peer just goes on (dont-care), runs the handler fence-peer (resource-only), or also suspends I/O until that handler has succeeded (resource-and-stonith)."),
	done(number("max-buffers", 32, 131072, "2048", UnitOne, "", nc(36, "max_buffers", 32))).
		says("A resync has at most this many pages of 4 KiB under way."),
	done(boolean("allow-remote-read", "yes", nc(37, "allow_remote_read", 1))).
		says("This node may read from the peer. Turn it off for a peer behind a slow link."),
	done(unsetDiffers(boolean("tls", "no", nc(38, "tls", 1)))).
		says("If this option is left out, two nodes with urbd encrypt their connection without certificates. With yes, they use the certificates that /etc/tlshd.conf names. With no, the data cross the network in clear."),
	done(boolean("require-encryption", "no", nc(101, "require_encryption", 1))).
		says("A peer that does not encrypt is turned away. Together with shared-secret, that keeps out somebody who poses as kernel DRBD. DRBD does not know this option."),
	done(text("witness", "", nc(102, "witness", 0))).
		says("The peer is a witness at this HOST:PORT, or one that dials this node if the value is 'calls'. shared-secret is then the key of this link. urbdadm writes both when it is given --witness."),
	done(text("tls-keyring", "", nc(41, "tls_keyring", 32))).
		says("This names the kernel keyring that holds tls-privkey and tls-certificate."),
	done(text("tls-privkey", "", nc(39, "tls_privkey", 32))).
		says("This names the key in the kernel's keyring that holds the private key for TLS, in DER form."),
	done(text("tls-certificate", "", nc(40, "tls_certificate", 32))).
		says("This names the key in the kernel's keyring that holds the certificate for TLS, in DER form."),
	number("rdma-ctrl-rcvbuf-size", 0, 10485760, "0", UnitOne, "bytes", nc(43, "rdma_ctrl_rcvbuf_size", 32)).
		says("In DRBD, this is the size of the receive buffer for control packets over RDMA."),
	number("rdma-ctrl-sndbuf-size", 0, 10485760, "0", UnitOne, "bytes", nc(44, "rdma_ctrl_sndbuf_size", 32)).
		says("In DRBD, this is the size of the send buffer for control packets over RDMA."),
	done(text("_name", "", nc(31, "name", 0))).
		says("This is the name of the connection. urbdadm sets it to the name of the peer."),
)

// diskOptions mirrors the options of struct disk_conf.
var diskOptions = in(SectionDisk, GroupDisk,
	done(fixed(number("size", 0, 1<<41, "0", UnitSector, "bytes", dc(4, "disk_size", 64)))).
		says("The volume has this size. With 0, it is as large as the smallest disk allows."),
	done(enum("on-io-error", "detach", dc(6, "on_io_error", 32), "pass_on", "call-local-io-error", "detach")).
		says("A disk that reports an error is detached (detach), or has the handler local-io-error run (call-local-io-error), or stays in use (pass_on). After a failed read it stays if it is the last good disk, or if the sector can be repaired from a peer with urbd. A failed flush or an error on the meta data always detaches the disk. Applications see the error only if no peer can serve the request."),
	boolean("disk-barrier", "no", dc(16, "disk_barrier", 1)).
		says("In DRBD, writes are kept in order by barrier requests to the disk."),
	done(boolean("disk-flushes", "yes", dc(17, "disk_flushes", 1))).
		says("The disk's cache is flushed where writes must stay in order. Turn it off only if that cache survives a power failure."),
	done(boolean("disk-drain", "yes", dc(18, "disk_drain", 1))).
		says("If disk-flushes is off, a write that must stay in order waits until the earlier writes are done."),
	done(boolean("md-flushes", "yes", dc(19, "md_flushes", 1))).
		says("Writes of meta data are flushed. Turn it off only if the disk's cache survives a power failure."),
	done(Option{Name: "resync-after", Type: TypeMinor, Min: -1, Max: 1<<20 - 1, Default: "-1", Attr: dc(9, "resync_after", 32)}).
		says("A resync of this volume waits while the named resource, or resource/volume, has one. Use it for volumes that share a physical disk."),
	done(clamped(number("al-extents", 67, 65534, "1237", UnitOne, "", dc(10, "al_extents", 32)))).
		says("The activity log holds this many areas of 4 MiB, which can be written without an update of the meta data. More of them make scattered writes faster, and the resync after a crash of the Primary longer. With the default, the log is sized by the disk and by the speed of the link, up to 6433 areas."),
	done(boolean("al-updates", "yes", dc(23, "al_updates", 1))).
		says("The activity log is written to the disk. Without it, scattered writes are faster, and a crash of the Primary is followed by a full resync."),
	done(boolean("discard-zeroes-if-aligned", "yes", dc(24, "discard_zeroes_if_aligned", 1))).
		says("Discards are passed on to the lower disk, and zeroes are written only where a discard would not leave any. With no, zeroes are written everywhere."),
	boolean("disable-write-same", "no", dc(26, "disable_write_same", 1)).
		says("In DRBD, the device does not offer the request WRITE SAME."),
	done(number("disk-timeout", 0, 6000, "0", UnitOne, tenths, dc(20, "disk_timeout", 32))).
		says("A disk that leaves a request unanswered for this long is detached. With 0, the node waits for ever."),
	done(enum("read-balancing", "prefer-local", dc(21, "read_balancing", 32), "prefer-local", "prefer-remote",
		"round-robin", "least-pending", "when-congested-remote", "32K-striping", "64K-striping",
		"128K-striping", "256K-striping", "512K-striping", "1M-striping")).
		says("This chooses whether a read goes to this node's disk or to that of a peer."),
	done(number("rs-discard-granularity", 0, 1048576, "0", UnitOne, "bytes", dc(25, "rs_discard_granularity", 32))).
		says("If this is not 0, a resync discards zeroes on any disk, except in a thin pool that does not zero new chunks. With 0, it does so only on a disk that is known to be thin."),
)

// deviceOptions mirrors struct device_conf; diskless is derived from "disk none". No
// command changes them later.
var deviceOptions = in(SectionDisk, GroupDevice,
	number("max-bio-size", 512, 1048576, "1048576", UnitOne, "", dev(1, "max_bio_size", 32)).
		says("In DRBD, this is the size of the largest request to the device, in bytes."),
	done(boolean("diskless", "no", dev(2, "intentional_diskless", 1))).
		says("This node is meant to have no disk for the volume. urbdadm sets it for 'disk none'."),
	done(number("block-size", 512, 4096, "512", UnitOne, "", dev(3, "block_size", 32))).
		says("This is the device's logical block size: the smallest unit in which it can be read and written."),
	done(number("discard-granularity", 0, 4294967295, "4294967295", UnitOne, "bytes", dev(4, "discard_granularity", 32))).
		says("This is the smallest unit that the device offers to discard. With 0, it offers no discards."),
)

// peerDeviceOptions mirrors struct peer_device_conf.
var peerDeviceOptions = in(SectionDisk, GroupPeerDevice,
	done(number("resync-rate", 1, 8<<20, "250", UnitKiB, "bytes/second", pd(1, "resync_rate", 32))).
		says("A resync starts at this speed. If c-plan-ahead is 0, it keeps this speed all the time."),
	done(number("c-plan-ahead", 0, 300, "20", UnitOne, tenths, pd(2, "c_plan_ahead", 32))).
		says("The speed of a resync is adjusted to the network and the disks, looking this far ahead. With 0, the speed is fixed at resync-rate."),
	done(number("c-delay-target", 1, 100, "10", UnitOne, tenths, pd(3, "c_delay_target", 32))).
		says("If c-fill-target is 0, the speed of a resync is adjusted so that its data take this long to arrive."),
	done(number("c-fill-target", 0, 1<<20, "100", UnitSector, "bytes", pd(4, "c_fill_target", 32))).
		says("The speed of a resync is adjusted so that this much of its data is under way. With 0, c-delay-target is used instead."),
	done(number("c-max-rate", 0, 4<<20, "102400", UnitKiB, "bytes/second", pd(5, "c_max_rate", 32))).
		says("A resync goes no faster than this. With 0, it has no limit. The default applies only if the configuration names this or another rate option."),
	done(number("c-min-rate", 0, 4<<20, "250", UnitKiB, "bytes/second", pd(6, "c_min_rate", 32))).
		says("A resync has this speed beside applications. At the default it may run faster where they do not suffer. With 0, it does not give way."),
	done(boolean("bitmap", "yes", pd(7, "bitmap", 1))).
		says("This node notes in a bitmap slot which blocks the peer misses. urbdadm turns it off for a peer without a disk, unless the configuration says yes."),
	done(boolean("resync-without-replication", "yes", pd(8, "resync_without_replication", 1))).
		says("In a cluster of urbd nodes, the target of a resync gets the applications' new writes only near the end, so that it does not slow them down."),
	done(boolean("peer-tiebreaker", "yes", pd(9, "peer_tiebreaker", 1))).
		says("This peer, which has no disk, may break a tie for quorum."),
)

// startupOptions are read by the tools alone.
var startupOptions = in(SectionStartup, GroupStartup,
	done(number("wfc-timeout", 0, 300000, "0", UnitOne, "seconds", Attr{})).
		says("wait-connect gives up after this time. With 0, it waits for ever."),
	done(number("degr-wfc-timeout", 0, 300000, "0", UnitOne, "seconds", Attr{})).
		says("wait-connect gives up after this time if the peer was missing already before this node went down. It never waits longer than wfc-timeout."),
	done(number("outdated-wfc-timeout", 0, 300000, "0", UnitOne, "seconds", Attr{})).
		says("wait-connect gives up after this time if the peer's data are known to be Outdated. It never waits longer than degr-wfc-timeout."),
	done(boolean("wait-after-sb", "no", Attr{})).
		says("wait-connect goes on waiting after a split brain."),
)

// proxyOptions belong to drbd-proxy, which urbd does not have.
var proxyOptions = in(SectionProxy, GroupProxy,
	number("memlimit", 0, 1<<40, "0", UnitOne, "bytes", Attr{}).
		says("DRBD Proxy uses this much memory."),
	number("read-loops", 0, 1<<31, "0", UnitOne, "", Attr{}).
		says("DRBD Proxy reads this often before it writes."),
	boolean("compression", "no", Attr{}).
		says("DRBD Proxy compresses the data."),
	number("bwlimit", 0, 1<<40, "0", UnitOne, "bytes/second", Attr{}).
		says("DRBD Proxy sends no faster than this."),
	number("sndbuf-size", 0, 134217728, "0", UnitOne, "bytes", Attr{}).
		says("This is the size of DRBD Proxy's send buffer."),
	number("rcvbuf-size", 0, 134217728, "0", UnitOne, "bytes", Attr{}).
		says("This is the size of DRBD Proxy's receive buffer."),
	number("ping-timeout", 1, 300, "5", UnitOne, tenths, Attr{}).
		says("DRBD Proxy waits this long for an answer."),
)

// handlerOptions are the programs that the server starts.
var handlerOptions = in(SectionHandlers, GroupHandler,
	done(text("pri-on-incon-degr", "", Attr{})).
		says("The node is Primary, and has lost access to all good data."),
	done(text("pri-lost-after-sb", "", Attr{})).
		says("A policy has chosen this Primary as the loser of a split brain, and it could not be demoted."),
	done(text("pri-lost", "", Attr{})).
		says("A resync would overwrite the data of this Primary, and rr-conflict is call-pri-lost."),
	done(text("initial-split-brain", "", Attr{})).
		says("A split brain has been found. An after-sb option may still resolve it."),
	done(text("split-brain", "", Attr{})).
		says("A split brain has been found, and no after-sb option resolves it."),
	done(text("outdate-peer", "", Attr{})).
		says("This is the old name of fence-peer."),
	done(text("fence-peer", "", Attr{})).
		says("The Primary has lost its peer. The handler has to keep the peer from becoming Primary, and its exit code says whether it has."),
	done(text("unfence-peer", "", Attr{})).
		says("A peer that was fenced is UpToDate again, and may be allowed to become Primary."),
	done(text("local-io-error", "", Attr{})).
		says("This node's disk has reported an error that is not a repairable bad sector, and on-io-error is call-local-io-error."),
	done(text("before-resync-target", "", Attr{})).
		says("A resync to this node is about to begin. It waits for the handler, which can take a snapshot of the disk."),
	done(text("after-resync-target", "", Attr{})).
		says("A resync to this node has ended."),
	done(text("before-resync-source", "", Attr{})).
		says("A resync from this node is about to begin, and waits for the handler."),
	done(text("out-of-sync", "", Attr{})).
		says("A verify has found blocks that differ."),
	done(text("quorum-lost", "", Attr{})).
		says("The node has lost quorum."),
	done(text("disconnected", "", Attr{})).
		says("A connection has ended."),
)
