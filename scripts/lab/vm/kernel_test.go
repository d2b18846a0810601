package vm

import (
	"testing"
)

func TestNewest(t *testing.T) {
	got := newest([]string{
		"linux-image-6.12.9+deb12-amd64", "linux-image-6.12.107+deb12-amd64",
		"linux-image-6.12.111+deb12-cloud-amd64", "linux-image-6.12.117+deb12-amd64-unsigned",
		"linux-image-6.1.0-50-amd64",
	})
	if got != "linux-image-6.12.107+deb12-amd64" {
		t.Errorf("newest = %q", got)
	}
	if got := newest(nil); got != "" {
		t.Errorf("newest of nothing = %q", got)
	}
}
