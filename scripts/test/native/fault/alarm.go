package fault

import (
	"fmt"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// alarm is a timerfd in Go's poller.
type alarm struct {
	fd   int
	file *os.File
}

var alarms = sync.Pool{New: func() any {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		panic(fmt.Sprintf("fault: make a timer: %v", err))
	}
	return &alarm{fd, os.NewFile(uintptr(fd), "timer")}
}}

// sleepUntil is exact to some microseconds. time.Sleep may last a millisecond too long, which is all that a fast disk takes.
func sleepUntil(t time.Time) {
	d := time.Until(t)
	if d <= 0 {
		return
	}
	a := alarms.Get().(*alarm)
	defer alarms.Put(a)
	err := unix.TimerfdSettime(a.fd, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(d.Nanoseconds())}, nil)
	if err == nil {
		_, err = a.file.Read(make([]byte, 8))
	}
	if err != nil {
		panic(fmt.Sprintf("fault: wait for a timer: %v", err))
	}
}
