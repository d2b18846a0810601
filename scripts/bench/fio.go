package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"strings"
	"time"
)

// sample is one measurement of one workload.
type sample struct {
	Value float64 // in the workload's unit
	P50   float64 // latency, µs; 0: not measured
	P99   float64
	CPU   float64 // seconds per GiB, all of the machine; 0: too short to tell
	Busy  float64 // share of the machine's CPU time
	Ctxt  float64 // context switches per operation

	Each float64 // µs of CPU time of the servers per operation, in the native bench

	Threads []float64 `json:",omitempty"` // The µs of CPU time per operation of each node's engine, in a mesh.
	ops     float64
}

// fioResult is the part of fio's JSON that counts.
type fioResult struct {
	Jobs []struct {
		Error       int
		Read, Write fioSide
	}
}

type fioSide struct {
	IOPS float64
	BW   float64 `json:"bw_bytes"`
	N    float64 `json:"total_ios"`
	Size float64 `json:"io_bytes"`
	Clat struct {
		Percentile map[string]float64
	} `json:"clat_ns"`
}

// fio measures w on dev for d.
func fio(ctx context.Context, w workload, dev string, d time.Duration) (sample, error) {
	args := append([]string{"--name=bench", "--filename=" + dev, "--ioengine=io_uring", "--direct=1", "--thread",
		"--norandommap=1", "--randrepeat=0", "--time_based", fmt.Sprintf("--runtime=%dms", d.Milliseconds()),
		"--disable_slat=1", "--output-format=json"}, append(looks(), w.args...)...)
	text, err := runFio(ctx, args)
	if err != nil {
		return sample{}, err
	}
	l, err := readLoad(fioDir)
	if err != nil {
		return sample{}, err
	}
	var r fioResult
	if err := json.Unmarshal(afterWarnings(text), &r); err != nil || len(r.Jobs) != 1 {
		return sample{}, fmt.Errorf("fio on %s: %w\n%s", dev, err, text)
	}
	s, job := r.sample(w), &r.Jobs[0]
	s.ops = job.Read.N + job.Write.N
	s.CPU, s.Busy, s.Ctxt = l.of(job.Read.Size+job.Write.Size, s.ops)
	return s, nil
}

// afterWarnings returns fio's JSON, without the warnings that may precede it.
func afterWarnings(text []byte) []byte { return text[max(0, bytes.IndexByte(text, '{')):] }

// fioDir is where fio leaves files.
const fioDir = "/tmp"

func runFio(ctx context.Context, args []string) ([]byte, error) {
	var out, errs bytes.Buffer
	c := exec.CommandContext(ctx, "fio", args...)
	c.Dir, c.Stdout, c.Stderr = fioDir, &out, &errs
	if err := c.Run(); err != nil {
		return nil, fmt.Errorf("fio %s: %w\n%s%s", strings.Join(args, " "), err, errs.String(), out.String())
	}
	return out.Bytes(), nil
}

// sample takes reads and writes together; percentiles are those of the side that has
// more of them.
func (r *fioResult) sample(w workload) sample {
	rd, wr := &r.Jobs[0].Read, &r.Jobs[0].Write
	s := sample{Value: rd.IOPS + wr.IOPS}
	if w.mib {
		s.Value = (rd.BW + wr.BW) / (1 << 20)
	}
	side := wr
	if rd.N > wr.N {
		side = rd
	}
	s.P50, s.P99 = side.Clat.Percentile["50.000000"]/1e3, side.Clat.Percentile["99.000000"]/1e3
	return s
}

// fill writes all of dev once, so that no first touch of a page is measured.
func fill(ctx context.Context, dev string) error {
	_, err := runFio(ctx, []string{"--name=fill", "--filename=" + dev, "--ioengine=io_uring", "--direct=1", "--thread",
		"--rw=write", "--bs=1m", "--iodepth=32", "--zero_buffers=1", "--output-format=json"})
	return err
}
