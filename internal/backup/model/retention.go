package model

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

const (
	// MaxKept limits the backups that a Retention may keep, and so the length of a chain of layers.
	MaxKept = 400
	// MaxBackups leaves room for backups that stay because they are pinned or in use.
	MaxBackups = MaxKept + 50
)

// Retention is a retention policy. Last is the number of newest backups to keep. Each other field is a number of
// minutes, hours, days, weeks or months in UTC, of which the last backup is kept. Periods without a backup are not
// counted. The newest backup is always kept.
type Retention struct {
	Last     int `json:"last"`
	Minutely int `json:"minutely,omitempty"`
	Hourly   int `json:"hourly"`
	Daily    int `json:"daily"`
	Weekly   int `json:"weekly"`
	Monthly  int `json:"monthly"`
}

// DefaultRetention applies to a destination that has not been given a policy.
var DefaultRetention = Retention{Last: 3, Daily: 7}

// RetentionFor returns the default policy of a schedule with the given period. It uses those of minutes, hours and days
// that are longer than the period.
func RetentionFor(period time.Duration) Retention {
	k := DefaultRetention
	if period < 24*time.Hour {
		k.Hourly = 24
	}
	if period < time.Hour {
		k.Last, k.Minutely = 12, 30
	}
	return k
}

// Check returns an error if the policy keeps too many backups.
func (k Retention) Check() error {
	counts := []int{k.Last, k.Minutely, k.Hourly, k.Daily, k.Weekly, k.Monthly}
	sum := 0
	for _, n := range counts {
		sum += n
		if n < 0 || n > MaxKept || sum > MaxKept {
			return fmt.Errorf("a retention policy keeps at most %d backups: give numbers from 0 on whose sum is no larger", MaxKept)
		}
	}
	return nil
}

// String returns the command-line options that set the policy.
func (k Retention) String() string {
	minutely := ""
	if k.Minutely > 0 {
		minutely = fmt.Sprintf(" --keep-minutely %d", k.Minutely)
	}
	return fmt.Sprintf("--keep-last %d%s --keep-hourly %d --keep-daily %d --keep-weekly %d --keep-monthly %d", k.Last, minutely, k.Hourly, k.Daily, k.Weekly, k.Monthly)
}

// Needed returns the numbers of the backups that must stay: those that the policy keeps, the pinned ones, and the last
// verified one. A corrupt backup never displaces an intact one.
func (k Retention) Needed(backups []Backup) map[int64]bool {
	needed := k.Kept(backups)
	maps.Copy(needed, k.Kept(slices.DeleteFunc(slices.Clone(backups), func(s Backup) bool { return s.Damage != "" })))
	if whole := lastVerified(backups); whole != nil {
		needed[whole.Number] = true
	}
	for _, s := range backups {
		if s.IsPinned() {
			needed[s.Number] = true
		}
	}
	return needed
}

// Kept returns the numbers of the backups that the policy alone keeps. The backups are sorted from the oldest to the newest.
func (k Retention) Kept(backups []Backup) map[int64]bool {
	byFormat := func(layout string) func(*Backup) string {
		return func(s *Backup) string { return s.Time.UTC().Format(layout) }
	}
	byWeek := func(s *Backup) string { return fmt.Sprint(s.Time.UTC().ISOWeek()) }
	kept := map[int64]bool{}
	for _, bucket := range []struct {
		count  int
		period func(*Backup) string
	}{
		{max(k.Last, 1), (*Backup).Name},
		{k.Minutely, byFormat(time.DateOnly + " 15:04")},
		{k.Hourly, byFormat(time.DateOnly + " 15")},
		{k.Daily, byFormat(time.DateOnly)},
		{k.Weekly, byWeek},
		{k.Monthly, byFormat("2006-01")},
	} {
		seen := map[string]bool{}
		for i := len(backups) - 1; i >= 0 && len(seen) < bucket.count; i-- {
			if period := bucket.period(&backups[i]); !seen[period] {
				seen[period], kept[backups[i].Number] = true, true
			}
		}
	}
	return kept
}
