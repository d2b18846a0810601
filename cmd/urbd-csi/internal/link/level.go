package link

import (
	"net/http"
	"strconv"

	"github.com/urbd/urbd/internal/release"
)

// levelHeader is in each request and in each good answer.
const levelHeader = "Urbd-Level"

func tellLevel(h http.Header) { h.Set(levelHeader, strconv.Itoa(int(release.Current))) }

// levelOf returns the level of the sender.
func levelOf(h http.Header) release.Level {
	told, _ := strconv.ParseUint(h.Get(levelHeader), 10, 32) // It is 0 without the header.
	return release.Level(told)
}
