package slow

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/urbd/urbd/scripts/test/native/fault"
)

// Cell is what a row has measured of a subject in a column. Times are those of real hardware, not of the slow motion.
type Cell struct {
	Row, Column, Subject string

	Ops, Rate float64       // How many ops were done, and how many a second.
	Longest   time.Duration // The time of the slowest op, which shows a stall.
	Traffic

	Waits *Waits // It takes the place of all that in a column that counts.
}

// Traffic is what the hardware was asked for.
type Traffic struct {
	Primary, Peer fault.Counts
	Sent          int64
}

func (t Traffic) since(o Traffic) Traffic {
	return Traffic{t.Primary.Since(o.Primary), t.Peer.Since(o.Peer), t.Sent - o.Sent}
}

// Waits are how often an op waits, one wait after the other. All is less than the sum where it waits for a disk and a
// link at once.
type Waits struct{ Disk, Link, All float64 }

// String has all figures of the cell. Requests and bytes are those for one op, and include what other writers cause.
func (c *Cell) String() string {
	head := fmt.Sprintf("%-29s %-5s", "slow/"+c.Column+"/"+c.Row, c.Subject)
	if w := c.Waits; w != nil {
		return fmt.Sprintf("%s %.2f waits in all, %.2f for a disk, %.2f round trips", head, w.All, w.Disk, w.Link)
	}
	each := func(n int64, unit float64) string { return figure(float64(n) / unit / c.Ops) }
	disk := func(d fault.Counts) string {
		return fmt.Sprintf("%s writes of %s KiB, %s flushes, %s zeroings, %s KiB read",
			each(d.Writes, 1), each(d.BytesWritten, 1024), each(d.Flushes, 1), each(d.Zeroings, 1), each(d.BytesRead, 1024))
	}
	text := fmt.Sprintf("%s %7s/s, longest %v; each: %s", head, figure(c.Rate), c.Longest.Round(time.Microsecond), disk(c.Primary))
	if c.Subject == Alone {
		return text
	}
	return fmt.Sprintf("%s; peer: %s; %s KiB sent", text, disk(c.Peer), each(c.Sent, 1024))
}

// figure prints two digits, which is all that the lab can tell.
func figure(v float64) string {
	if v == 0 {
		return "0"
	}
	magnitude := int(math.Floor(math.Log10(v)))
	if magnitude < 1 {
		return fmt.Sprintf("%.*f", 1-magnitude, v)
	}
	step := math.Pow10(magnitude - 1)
	text := fmt.Sprintf("%.0f", math.Round(v/step)*step)
	for at := len(text) - 3; at > 0; at -= 3 {
		text = text[:at] + "," + text[at:]
	}
	return text
}

// Cells are the results of a run.
type Cells []*Cell

func (all Cells) find(r row, c column, subject string) *Cell {
	i := slices.IndexFunc(all, func(x *Cell) bool { return x.Row == r.name && x.Column == c.Name && x.Subject == subject })
	if i < 0 {
		return nil
	}
	return all[i]
}

// Markdown returns the tables of rates, of waits and of sizes, as the docs have them.
func (all Cells) Markdown() string {
	rates := "Each cell has urbd's rate, and in brackets its share of the same disk without replication."
	waits := "Each cell has the waits of urbd in a row, and in brackets those for a disk and for a round trip if only these take time."
	if slices.ContainsFunc(all, func(c *Cell) bool { return c.Subject == DRBD }) {
		rates = "Each cell has urbd's rate, and in brackets its share of the same disk without replication and of kernel DRBD 8.4."
		waits += " Those of kernel DRBD 8.4 follow."
	}
	const sizes = "Each cell has urbd's time on disks without delays, and in brackets its speed as a share of the others', as above."
	return all.table(rates, func(c column) bool { return !c.counts && c.scale == 0 }, all.rateText) +
		all.table(waits, func(c column) bool { return c.counts }, all.waitsText) +
		all.table(sizes, func(c column) bool { return c.scale > 0 }, all.rateText)
}

// table leaves out the rows and columns that were not measured.
func (all Cells) table(legend string, has func(column) bool, text func(row, column) string) string {
	shown := slices.DeleteFunc(slices.Clone(columns), func(c column) bool {
		return !has(c) || !slices.ContainsFunc(all, func(x *Cell) bool { return x.Column == c.Name })
	})
	if len(shown) == 0 {
		return ""
	}
	var b strings.Builder
	b.WriteString(legend + "\n\n| |")
	for _, c := range shown {
		fmt.Fprintf(&b, " %s |", c.title)
	}
	b.WriteString("\n|" + strings.Repeat(" --- |", 1+len(shown)) + "\n")
	for _, r := range rows {
		var texts []string
		for _, c := range shown {
			texts = append(texts, text(r, c))
		}
		if strings.Join(texts, "") != "" {
			fmt.Fprintf(&b, "| %s | %s |\n", r.title, strings.Join(texts, " | "))
		}
	}
	return b.String() + "\n"
}

func (all Cells) rateText(r row, c column) string {
	ours := all.find(r, c, URBD)
	if ours == nil {
		return ""
	}
	var shares []string
	for _, subject := range []string{Alone, DRBD} {
		if other := all.find(r, c, subject); other != nil {
			shares = append(shares, figure(ours.Rate/other.Rate))
		}
	}
	rate := figure(ours.Rate) + "/s"
	switch {
	case r.timed:
		rate = duration(1 / ours.Rate)
	case r.bytes > 0:
		rate = figure(ours.Rate*float64(r.bytes)/1e6) + " MB/s"
	}
	return fmt.Sprintf("%s (%s)", rate, strings.Join(shares, ", "))
}

func duration(seconds float64) string {
	switch {
	case seconds < 120:
		return figure(seconds) + " s"
	case seconds < 7200:
		return figure(seconds/60) + " min"
	}
	return figure(seconds/3600) + " h"
}

// waitsText rounds down to half a wait. A request beside others may wait for a part of their time, and a smaller
// fraction is the machine's noise.
func (all Cells) waitsText(r row, c column) string {
	halves := func(v float64) float64 { return math.Floor(2*v) / 2 }
	var texts []string
	for _, subject := range []string{URBD, DRBD} {
		if x := all.find(r, c, subject); x != nil {
			texts = append(texts, fmt.Sprintf("%v (%v, %v)", halves(x.Waits.All), halves(x.Waits.Disk), halves(x.Waits.Link)))
		}
	}
	return strings.Join(texts, " against ")
}
