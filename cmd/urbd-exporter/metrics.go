package main

import (
	"cmp"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/backup/farcopy"
	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/internal/service/servicefile"
)

// This file declares all metrics, and turns the daemon's state of a resource into their values. collector.go calls
// sender.resource for each resource at each scrape.

// A metric describes one family of series. Those that drbd-reactor has too have its names, labels and units, so that
// its dashboards and alerts work.
type metric struct {
	name, help string
	labels     []string
	kind       prometheus.ValueType
	desc       *prometheus.Desc
}

// Labels of what a metric is about.
var (
	ofResource   = []string{"name"}
	ofDevice     = []string{"name", "volume", "minor"}
	ofConnection = []string{"name", "conn_name", "peer_node_id"}
	ofPeerDevice = []string{"name", "conn_name", "peer_node_id", "volume"}
)

// all lists every metric that has been declared.
var all []*metric

func list(kind prometheus.ValueType, name, help string, labels []string, more ...string) *metric {
	labels = append(labels[:len(labels):len(labels)], more...)
	m := &metric{name, help, labels, kind, prometheus.NewDesc(name, help, labels, nil)}
	all = append(all, m)
	return m
}

func gauge(name, help string, labels []string, more ...string) *metric {
	return list(prometheus.GaugeValue, name, help, labels, more...)
}

func counter(name, help string, labels []string) *metric {
	return list(prometheus.CounterValue, name, help, labels)
}

// What drbd-reactor's Prometheus plugin has.
var (
	versions       = gauge("drbd_version", "Releases of DRBD's module and tools that urbd stands for", nil, "kmod", "utils")
	resources      = gauge("drbd_resource_resources", "Number of resources", nil)
	role           = gauge("drbd_resource_role", "1 for the role of the resource, 0 for the others", ofResource, "drbd_resource_role")
	suspended      = gauge("drbd_resource_suspended", "Whether I/O is suspended", ofResource)
	mayPromote     = gauge("drbd_resource_maypromote", "Whether the resource may be promoted here", ofResource)
	promotionScore = gauge("drbd_resource_promotionscore", "How well the resource would be promoted here; higher is better", ofResource)
	forceFailures  = gauge("drbd_resource_forceiofailures", "Whether I/O fails since secondary --force", ofResource)

	connState   = gauge("drbd_connection_state", "1 for the state of the connection, 0 for the others", ofConnection, "drbd_connection_state")
	congested   = gauge("drbd_connection_congested", "Whether the peer takes data more slowly than they come", ofConnection)
	apInFlight  = gauge("drbd_connection_apinflight_bytes", "Writes of applications on their way to the peer", ofConnection)
	rsInFlight  = gauge("drbd_connection_rsinflight_bytes", "Data of a resync on their way", ofConnection)
	outOfSync   = gauge("drbd_peerdevice_outofsync_bytes", "Data in which the peer's disk may differ from ours", ofPeerDevice)
	sentBytes   = counter("drbd_peerdevice_sent_bytes", "Data sent to the peer", ofPeerDevice)
	gotBytes    = counter("drbd_peerdevice_received_bytes", "Data received from the peer", ofPeerDevice)
	deviceState = gauge("drbd_device_state", "1 for the state of the disk, 0 for the others", ofDevice, "drbd_device_state")

	isClient     = gauge("drbd_device_client", "Whether the volume has no disk here, on purpose", ofDevice)
	diskless     = gauge("drbd_device_unintentionaldiskless", "Whether the volume has lost its disk, or got none", ofDevice)
	quorum       = gauge("drbd_device_quorum", "Whether the volume has quorum", ofDevice)
	open         = gauge("drbd_device_open", "Whether somebody has the device open", ofDevice)
	size         = gauge("drbd_device_size_bytes", "Size of the volume", ofDevice)
	read         = counter("drbd_device_read_bytes_total", "Data that applications have read", ofDevice)
	written      = counter("drbd_device_written_bytes_total", "Data that applications have written", ofDevice)
	alWrites     = counter("drbd_device_alwrites_total", "Transactions of the activity log", ofDevice)
	bmWrites     = counter("drbd_device_bmwrites_total", "Writes of the bitmap", ofDevice)
	upperPending = gauge("drbd_device_upperpending", "Requests of applications that are not answered yet", ofDevice)
	lowerPending = gauge("drbd_device_lowerpending", "Requests that the disk has not answered yet", ofDevice)
	alSuspended  = gauge("drbd_device_alsuspended", "Whether the activity log is suspended", ofDevice)
)

// urbd's own.
var (
	up           = gauge("urbd_up", "Whether the daemon answers", nil)
	requestTimes = gauge("urbd_request_duration_seconds", "How long requests of applications took: read, write (also discards) and flush", ofDevice, "operation")
	ackTimes     = gauge("urbd_peer_ack_duration_seconds", "How long the peer took to acknowledge a write, under protocol B and C", ofPeerDevice)

	healthLevel  = gauge("urbd_resource_health", "The level of 'urbdadm health': 0 is OK, 1 a warning, 2 critical", ofResource)
	finding      = gauge("urbd_resource_finding", "The level of each kind of finding that 'urbdadm health' has at the moment", ofResource, "kind")
	copies       = gauge("urbd_resource_copies", "How many disks the volume with the fewest good copies should have", ofResource)
	goodCopies   = gauge("urbd_resource_good_copies", "How many UpToDate disks this node reaches, of the volume that has the fewest", ofResource)
	requestWaits = gauge("urbd_device_oldest_request_seconds", "For how long the oldest request of an application has waited", ofDevice)

	promise       = gauge("urbd_device_promise", "Whether the volume has a record, and so the guarantee that no acknowledged write is lost", ofDevice)
	promiseWanted = gauge("urbd_device_promise_wanted", "Whether the options of this node or of a connected peer ask for that guarantee", ofDevice)

	promoterUp      = gauge("urbd_service_promoter_up", "Whether this node's promoter of the resource's service is at work", ofResource)
	serviceRuns     = gauge("urbd_service_running", "Whether the service runs on this node, with its addresses", ofResource)
	serviceWanted   = gauge("urbd_service_wanted", "Whether the service is neither paused nor stopped", ofResource)
	serviceMoves    = counter("urbd_service_moves_total", "How often the service has changed its node; all nodes count the same", ofResource)
	serviceFailures = gauge("urbd_service_failures", "How often in a row the service has failed on this node", ofResource)

	scrubEnd      = gauge("urbd_scrub_last_end_timestamp_seconds", "When the last scrub ended that has compared every block on all disks", ofResource)
	scrubBlocks   = gauge("urbd_scrub_last_blocks", "Blocks of 4 KiB in that scrub: differing, repaired of those, rewritten unreadable ones, and left as they were", ofResource, "result")
	scrubOverdue  = gauge("urbd_scrub_overdue", "Whether the resource has gone for 45 days without such a scrub", ofResource)
	scrubProgress = gauge("urbd_scrub_progress_ratio", "How far a scrub is in its pass, while it runs or waits", ofResource)
	unreadable    = gauge("urbd_device_unreadable_places", "How many ranges the disk cannot read at the moment", ofDevice)
	badPlaces     = gauge("urbd_device_bad_places", "How many ranges the disk has failed to read within a day, repaired or not", ofDevice)

	hasChecksums     = gauge("urbd_device_checksums", "Whether the disk keeps checksums", ofDevice)
	checksumsKnown   = gauge("urbd_device_checksums_known_bytes", "The blocks with data that have a checksum", ofDevice)
	checksumsMissing = gauge("urbd_device_checksums_unlearnt_bytes", "How much was written and has no checksum yet; an upper limit after a crash", ofDevice)
	checksumsShare   = gauge("urbd_device_checksums_ratio", "The known bytes out of all that were written; 1 for an empty volume", ofDevice)
	mismatches       = counter("urbd_device_checksum_mismatches_total", "How often a read has met a block that fails its checksum", ofDevice)
	repairedBlocks   = counter("urbd_device_checksum_mended_blocks_total", "Corrupt blocks of this disk that were written again from another copy", ofDevice)
	damagedChecksums = counter("urbd_device_checksums_damaged_total", "Blocks of the checksums themselves that were found damaged on this disk", ofDevice)

	backupNewest  = gauge("urbd_backup_newest_timestamp_seconds", "The instant of the newest scheduled backup, as far as this node knows", ofResource)
	backupOverdue = gauge("urbd_backup_overdue", "Whether that backup is much older than the period of the schedule", ofResource)
	backupFails   = gauge("urbd_backup_failing", "Whether this node's last backup or check of the destination has failed, or its unit does not run", ofResource)

	refusedWrites  = counter("urbd_device_refused_writes_total", "Writes that a Secondary refused; if they came through the page cache their data are lost", ofDevice)
	certificateEnd = gauge("urbd_tls_certificate_expiry_timestamp_seconds", "When the first certificate ends that the next TLS handshake needs: ours, the peer's or an authority's", ofConnection)
	tlsWarning     = gauge("urbd_tls_warning", "Whether status warns about TLS, as it does 30 days before a certificate ends", ofConnection)
)

// A sender passes the values of one scrape to Prometheus.
type sender chan<- prometheus.Metric

func (s sender) put(m *metric, value float64, labels ...string) {
	s <- prometheus.MustNewConstMetric(m.desc, m.kind, value, valid(labels)...)
}

// valid makes labels UTF-8, as Prometheus demands. A daemon of an older version accepts any bytes
// in the name of a connection.
func valid(labels []string) []string {
	out := make([]string, len(labels))
	for i, l := range labels {
		out[i] = strings.ToValidUTF8(l, "\uFFFD")
	}
	return out
}

func (s sender) flag(m *metric, value bool, labels ...string) {
	n := 0.0
	if value {
		n = 1
	}
	s.put(m, n, labels...)
}

// times sends a histogram that the daemon has given in the form of genl.LatencyWords.
func (s sender) times(m *metric, words []uint64, labels ...string) {
	buckets, count := map[float64]uint64{}, uint64(0)
	for i, bound := range genl.LatencyBounds() {
		count += words[i]
		buckets[bound] = count
	}
	last := len(words) - 1
	s <- prometheus.MustNewConstHistogram(m.desc, count+words[last-1], float64(words[last])/1e9, buckets, valid(labels)...)
}

// state sends one series for each state up to last, with the value 1 for the present state is, and 0 for the others.
func state[T interface {
	~uint32
	String() string
}](s sender, m *metric, is, last T, labels []string) {
	for t := T(0); t <= last; t++ {
		s.flag(m, t == is, append(labels[:len(labels):len(labels)], t.String())...)
	}
}

const sector = 512

func (s sender) resource(r *control.Resource) {
	info, promotion := &r.Info, client.PromotionOf(r)
	state(s, role, info.Role, genl.RoleSecondary, []string{r.Name})
	s.flag(suspended, info.Susp || info.SuspNoD || info.SuspFen || info.SuspQuorum, r.Name)
	s.flag(mayPromote, promotion.May, r.Name)
	s.put(promotionScore, float64(promotion.Score), r.Name)
	s.flag(forceFailures, info.FailIO, r.Name)
	service := health.ServiceOf(r.Name)
	repositories, _ := farcopy.ReadFindings(r.Name) // Most resources have none, and health tells of a damaged file.
	s.health(health.Evaluate(r, health.Context{Now: time.Now(), Service: service, Backup: farcopy.Read(r.Name), Repositories: repositories}))
	s.service(r.Name, service)
	if latest := r.Scrubs().Latest; latest.IsActive() {
		s.put(scrubProgress, float64(latest.Done)/float64(max(latest.Total, 1)), r.Name)
	}
	for i := range r.Devices {
		s.device(r, &r.Devices[i])
	}
	for i := range r.Connections {
		s.connection(r, &r.Connections[i])
	}
}

func (s sender) service(name string, service *health.Service) {
	if service == nil {
		return
	}
	status := cmp.Or(service.Status, &servicefile.Status{})
	s.flag(promoterUp, service.Status != nil, name)
	s.flag(serviceRuns, status.Phase == servicefile.Running && !status.LacksAddress, name)
	s.flag(serviceWanted, service.Mode == servicefile.Run, name)
	s.put(serviceFailures, float64(status.Failures), name)
	if service.Status != nil { // A counter must not fall to 0 while the promoter is away.
		s.put(serviceMoves, float64(status.Moves), name)
	}
}

func (s sender) health(report health.Report) {
	s.put(healthLevel, float64(report.Level), report.Name)
	s.put(copies, float64(report.Copies), report.Name)
	s.put(goodCopies, float64(report.GoodCopies), report.Name)
	for kind, level := range report.Symptoms {
		s.put(finding, float64(level), report.Name, string(kind))
	}
	if backup := report.Backup; backup != nil {
		s.flag(backupOverdue, report.Symptoms[health.BackupOld] != health.OK, report.Name)
		s.flag(backupFails, report.Symptoms[health.BackupFails] != health.OK, report.Name)
		if backup.Newest != 0 {
			s.put(backupNewest, float64(backup.Newest), report.Name)
		}
	}
	s.flag(scrubOverdue, report.Symptoms[health.ScrubOverdue] != health.OK, report.Name)
	if last := report.LastScrub; last != nil {
		s.put(scrubEnd, float64(last.Ended), report.Name)
		for result, n := range map[string]uint64{"differing": last.Differing, "repaired": last.Repaired, "mended": last.Rewritten, "left": last.Left} {
			s.put(scrubBlocks, float64(n), report.Name, result)
		}
	}
}

func (s sender) device(r *control.Resource, d *control.Device) {
	about := []string{r.Name, text(d.Volume), text(d.Minor)}
	info, stats := &d.Info, &d.Stats
	state(s, deviceState, info.DiskState, genl.UpToDate, about)
	s.flag(isClient, info.IntentionalDiskless, about...)
	s.flag(diskless, info.DiskState == genl.Diskless && !info.IntentionalDiskless, about...)
	s.flag(quorum, info.HasQuorum, about...)
	if stats.Guarantee != "" { // It is empty while no engine has the volume.
		s.flag(promise, health.HasPromise(d), about...)
		s.flag(promiseWanted, health.IsPromiseWanted(r, d), about...)
	}
	s.flag(open, info.IsOpen, about...)
	s.flag(alSuspended, stats.ALSuspended, about...)
	s.put(size, float64(stats.Size)*sector, about...)
	s.put(read, float64(stats.Read)*sector, about...)
	s.put(written, float64(stats.Write)*sector, about...)
	s.put(refusedWrites, float64(stats.RefusedWrites), about...)
	s.put(requestWaits, float64(d.Facts.RequestWaitsMs)/1000, about...)
	s.put(unreadable, float64(d.Facts.UnreadableCount), about...)
	s.put(badPlaces, float64(d.Facts.BadLocations), about...)
	s.checksums(d, about)
	s.put(alWrites, float64(stats.ALWrites), about...)
	s.put(bmWrites, float64(stats.BMWrites), about...)
	s.put(upperPending, float64(stats.UpperPending), about...)
	s.put(lowerPending, float64(stats.LowerPending), about...)
}

func (s sender) checksums(d *control.Device, about []string) {
	c := health.ChecksumsOf(d)
	s.flag(hasChecksums, c != nil, about...)
	if c == nil {
		return
	}
	s.put(mismatches, float64(c.Mismatches), about...)
	s.put(damagedChecksums, float64(c.Damaged), about...)
	s.put(repairedBlocks, float64(c.Repaired), about...)
	if !c.IsCounting {
		s.put(checksumsKnown, float64(c.KnownBytes), about...)
		s.put(checksumsMissing, float64(c.PendingBytes), about...)
		s.put(checksumsShare, c.Share, about...)
	}
}

func (s sender) connection(r *control.Resource, c *control.Connection) {
	about := []string{r.Name, c.Net.Name, text(c.PeerNodeID)}
	state(s, connState, c.Info.State, genl.Connected, about)
	s.flag(congested, c.Stats.Congested, about...)
	s.put(apInFlight, float64(c.Stats.APInFlight)*sector, about...)
	s.put(rsInFlight, float64(c.Stats.RSInFlight)*sector, about...)
	if c.Net.TLS || c.Stats.TLSWarning != "" {
		s.flag(tlsWarning, c.Stats.TLSWarning != "", about...)
	}
	if at := c.Stats.CertificateExpires; at != 0 {
		s.put(certificateEnd, float64(at), about...)
	}
	for i := range c.PeerDevices {
		pd := &c.PeerDevices[i]
		volume := append(about[:len(about):len(about)], text(pd.Volume))
		s.put(outOfSync, float64(pd.Stats.OutOfSync)*sector, volume...)
		s.put(sentBytes, float64(pd.Stats.Sent)*sector, volume...)
		s.put(gotBytes, float64(pd.Stats.Received)*sector, volume...)
	}
}
