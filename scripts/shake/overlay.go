package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
)

// wrapper takes the place of a function of the standard library, which gets another name.
type wrapper struct {
	file         string // that has the function, below GOROOT/src
	was, becomes string // the beginning of its declaration
	source       string // of a new file beside it
}

var wrappers = []wrapper{
	{"sync/mutex.go", "func (m *Mutex) Lock() ", "func (m *Mutex) plainLock() ", slowLock},
	{"os/file.go", "func OpenFile(", "func plainOpenFile(", slowCreate},
}

// slowLock holds up for 10 to 160 ms at a tenth of the places that lock. To draw places and not
// calls gives a rare path the same chance as a busy one, which is spared more the more it is taken.
const slowLock = `package sync

import (
	"internal/runtime/sys"
	"sync/atomic"
	_ "unsafe"
)

//go:linkname shakeSleep time.Sleep
func shakeSleep(ns int64)

var (
	shakeSeed = uint64(runtime_randn(1<<31))*0x9e3779b97f4a7c15 | 1
	shakeHits [1 << 12]atomic.Uint32
)

//go:noinline
func (m *Mutex) Lock() {
	place := uint64(sys.GetCallerPC()) * shakeSeed >> 40
	if place%10 == 1 && runtime_randn(2+shakeHits[place>>12].Add(1)/10) == 0 {
		shakeSleep(10e6 << runtime_randn(5))
	}
	m.plainLock()
}
`

// slowCreate holds up a tenth of the files that are made, as a file system's journal does.
const slowCreate = `package os

import "time"

func OpenFile(name string, flag int, perm FileMode) (*File, error) {
	if flag&O_CREATE != 0 && runtime_rand()%10 == 0 {
		time.Sleep(20 * time.Millisecond << (runtime_rand() % 4))
	}
	return plainOpenFile(name, flag, perm)
}
`

// writeOverlay puts into dir what "go build -overlay" needs, and returns that flag's value.
func writeOverlay(goroot, dir string) (string, error) {
	replace := map[string]string{}
	for _, w := range wrappers {
		path := filepath.Join(goroot, "src", w.file)
		text, err := os.ReadFile(path)
		if err != nil {
			return "", err
		}
		if bytes.Count(text, []byte(w.was)) != 1 {
			return "", fmt.Errorf("%s does not have %q once: adapt scripts/shake to this version of Go", path, w.was)
		}
		for name, content := range map[string][]byte{
			path: bytes.Replace(text, []byte(w.was), []byte(w.becomes), 1),
			filepath.Join(filepath.Dir(path), "shake.go"): []byte(w.source),
		} {
			replace[name] = filepath.Join(dir, fmt.Sprintf("%d.go", len(replace)))
			if err := os.WriteFile(replace[name], content, 0o644); err != nil {
				return "", err
			}
		}
	}
	text, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	overlay := filepath.Join(dir, "overlay.json")
	return overlay, os.WriteFile(overlay, text, 0o644)
}
