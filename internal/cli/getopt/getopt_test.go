package getopt

import (
	"strings"
	"testing"
)

func TestScanner(t *testing.T) {
	options := []Option{
		{Name: "verbose", Short: 'v'}, {Name: "version"}, {Name: "config-file", Short: 'c', Arg: Required},
		{Name: "color", Short: 'C', Arg: Optional}, {Name: "disk-timeout", Arg: Required}, {Name: "disk"}, {Name: "verbs", IsExact: true},
	}
	for line, want := range map[string]string{
		"up -v r0":             "up [verbose] r0",
		"-vvc f -cg -vC -Cno":  "[verbose] [verbose] [config-file=f] [config-file=g] [verbose] [color] [color=no]",
		"--verb --verbs":       "[verbose] [verbs]",
		"--disk --disk- 5":     "[disk] [disk-timeout=5]",
		"--con=a=b --con= x":   "[config-file=a=b] [config-file=] x",
		"--color no":           "[color] no",
		"-c -- --con -v":       "[config-file=--] [config-file=-v]",
		"a - -1 -v -- -v -- b": "a - -1 [verbose] !-v !-- !b",
		"a --":                 "a",
		"-vx":                  "[verbose] invalid option -- 'x'",
		"--size=1":             "unrecognized option '--size'",
		"--ver":                "option '--ver' is ambiguous; possibilities: '--verbose' '--version'",
		"--vers=":              "option '--version' doesn't allow an argument",
		"--con":                "option '--config-file' requires an argument",
		"-vc":                  "[verbose] option requires an argument -- 'c'",
	} {
		var got []string
		s := Scanner{Rest: strings.Fields(line), Options: func() []Option { return options }, IsWord: func(word string) bool { return word == "-1" }}
		for s.More() {
			switch item, mistake := s.Next(); {
			case mistake != nil:
				got = append(got, mistake.String())
			case item.HasValue:
				got = append(got, "["+item.Name+"="+item.Value+"]")
			case item.Name != "":
				got = append(got, "["+item.Name+"]")
			case s.OptionsHaveEnded():
				got = append(got, "!"+item.Typed)
			default:
				got = append(got, item.Typed)
			}
		}
		if got := strings.Join(got, " "); got != want {
			t.Errorf("%s:\n got %s\nwant %s", line, got, want)
		}
	}
}
