package controller

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/decide"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
)

var (
	ofVolume = []string{"volume", "namespace", "persistentvolumeclaim"} // The kubelet's metrics have the last two names too.

	leaderMetric = prometheus.NewDesc("urbd_csi_leader", "1 if this controller holds the Lease. Only then has it the other metrics.", nil, nil)
	healthMetric = prometheus.NewDesc("urbd_csi_volume_health", "0 is OK, 1 a warning and 2 critical, as 'urbd-csi health' says.", ofVolume, nil)
	sizeMetric   = prometheus.NewDesc("urbd_csi_volume_size_bytes", "The size of the volume.", ofVolume, nil)
	copiesMetric = prometheus.NewDesc("urbd_csi_volume_good_copies", "How many nodes that answer have a current disk.", ofVolume, nil)
	backupMetric = prometheus.NewDesc("urbd_csi_volume_backup_age_seconds", "The age of the newest scheduled backup of a volume, or else that of the volume.", ofVolume, nil)
	fitMetric    = prometheus.NewDesc("urbd_csi_node_fit", "1 if the node can take a volume.", []string{"node"}, nil)
	freeMetric   = prometheus.NewDesc("urbd_csi_pool_free_bytes", "How much further disks may take. It is negative if the reserve is in use.", []string{"node", "pool"}, nil)
)

// Describe makes the controller a prometheus.Collector.
func (c *Controller) Describe(to chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{leaderMetric, healthMetric, sizeMetric, copiesMetric, backupMetric, fitMetric, freeMetric} {
		to <- d
	}
}

// Collect uses the reports that Watch has collected, so a scrape costs the nodes nothing.
func (c *Controller) Collect(to chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, value int64, labels ...string) {
		if m, err := prometheus.NewConstMetric(d, prometheus.GaugeValue, float64(value), labels...); err == nil { // An agent may send any text.
			to <- m
		}
	}
	number := map[bool]int64{true: 1}
	gauge(leaderMetric, number[c.IsLeader()])
	if !c.IsLeader() {
		return
	}
	w, all := c.world(), c.cluster.Volumes()
	u := c.usage(all)
	for _, v := range all {
		if v.ID == "" {
			continue
		}
		labels := []string{v.ID, u.claims[v.ID].Namespace, u.claims[v.ID].Name}
		level, _ := u.condition(v, w)
		var good int64
		for _, m := range v.Members {
			has := w.Copy(m.Node, v.ID)
			good += number[has != nil && has.IsGood]
		}
		gauge(healthMetric, int64(level), labels...)
		gauge(sizeMetric, v.Size, labels...)
		gauge(copiesMetric, good, labels...)
		if age, isExpected := decide.BackupAge(u.archive(v.ID), v, u.claims[v.ID].Name != "", time.Now()); isExpected {
			gauge(backupMetric, int64(age.Seconds()), labels...)
		}
	}
	for _, n := range w {
		if n.Topology != "" {
			gauge(fitMetric, number[n.Trouble() == ""], n.Name)
		}
		if n.Report != nil {
			gauge(freeMetric, decide.Free(n, all, ""), n.Name, volume.Pool)
			for group := range n.Report.Groups {
				gauge(freeMetric, decide.Free(n, all, group), n.Name, group)
			}
		}
	}
}
