package main

import (
	"bufio"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"strconv"
	"strings"

	"github.com/urbd/urbd/scripts/test/interop/rows"
)

// kernelLog is the guest kernel's log, as its lab keeps it.
const kernelLog = "root-kernel.log"

// ruleLine is what kernel DRBD says of a handshake.
var ruleLine = regexp.MustCompile(`drbd \S+ drbd\d+: uuid_compare\(\)=\S+ by rule (\d+)`)

// readRules notes the rules of the UUID handshake in a kernel's log.
func (t *results) readRules(path string) {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return // the guest did not get that far, which was said
	}
	if err != nil {
		t.complain(err)
		return
	}
	defer f.Close()
	t.mu.Lock()
	defer t.mu.Unlock()
	for lines := bufio.NewScanner(f); lines.Scan(); {
		if m := ruleLine.FindStringSubmatch(lines.Text()); m != nil {
			if n, err := strconv.Atoi(m[1]); err == nil {
				t.rules[n] = true
			}
		}
	}
}

// reportRules prints the rules that kernels have reported. It is a failure if a rule that a row tests is not among
// them.
func (t *results) reportRules(o options, all []*rows.Row) {
	var hit, missed []string
	for _, rule := range rows.HandshakeRules {
		claimed := false
		for _, r := range all {
			claimed = claimed || r.Claims(rule)
		}
		switch {
		case t.rules[rule]:
			hit = append(hit, strconv.Itoa(rule))
		case claimed:
			missed = append(missed, strconv.Itoa(rule))
		}
	}
	fmt.Printf("rules of the UUID handshake that kernels reported: %s\n", strings.Join(hit, " "))
	if len(missed) > 0 && strings.Contains(o.pairs, "k") {
		t.complain(fmt.Errorf("rows that are called by rules %s did not bring a kernel there", strings.Join(missed, " ")))
	}
}
