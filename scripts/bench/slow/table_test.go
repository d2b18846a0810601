package slow

import (
	"strings"
	"testing"
)

func TestMarkdown(t *testing.T) {
	got := Cells{
		{Row: "commit", Column: "ssd", Subject: URBD, Rate: 1234.5},
		{Row: "commit", Column: "ssd", Subject: DRBD, Rate: 1000},
		{Row: "commit", Column: "ssd", Subject: Alone, Rate: 2469},
		{Row: "stream", Column: "hdd", Subject: URBD, Rate: 100},
		{Row: "stream", Column: "hdd", Subject: Alone, Rate: 125},
		{Row: "discard", Column: "ssd", Subject: URBD, Rate: 1.0 / 600},
		{Row: "discard", Column: "ssd", Subject: Alone, Rate: 1.0 / 6},
		{Row: "miss", Column: "cache", Subject: URBD, Waits: &Waits{Disk: 3.2, Link: 1.04, All: 4.6}},
		{Row: "miss", Column: "cache", Subject: DRBD, Waits: &Waits{Disk: 4.01, Link: 1.01, All: 5.02}},
	}.Markdown()
	for _, want := range []string{
		"| | SATA SSD, gigabit | spinning disks, gigabit |\n| --- | --- | --- |\n| write and flush | 1,200/s (0.50, 1.2) |  |\n",
		"| sequential stream |  | 100 MB/s (0.80) |\n",
		"| 10 min (0.010) |  |\n\n",
		"| | with a volatile cache |\n| --- | --- |\n| write that misses the activity log | 4.5 (3, 1) against 5 (4, 1) |\n",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("the tables lack\n%s\nin\n%s", want, got)
		}
	}
}
