package main

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// A job is a run of "make long".
type job struct {
	name, about string
	variables   []variable

	// commands run one after the other, until one fails. No shell reads them. Each is split at its spaces, and then $NAME is
	// replaced, so a value stays within its argument whatever it contains. Two forms are special: "$NAME..." is an
	// argument for each word of the value, and "$NAME?-flag" is the flag if the value is not empty.
	commands []string
}

// A variable has the value that the command line gives it, or else the environment. If that is empty, it has its default.
type variable struct{ name, byDefault string }

// long is "make long". Its arguments are make's variables, each as NAME=value. Without JOB it lists the jobs.
func long(args []string) error {
	given := map[string]string{}
	for _, arg := range args {
		name, value, ok := strings.Cut(arg, "=")
		if !ok {
			return fmt.Errorf("%q is not of the form NAME=value", arg)
		}
		given[name] = value
	}
	name := cmp.Or(given["JOB"], os.Getenv("JOB"))
	if name == "" {
		listJobs(os.Stdout)
		return nil
	}
	delete(given, "JOB")
	i := slices.IndexFunc(jobs, func(j job) bool { return j.name == name })
	if i < 0 {
		return fmt.Errorf(`there is no job %q; "make long" lists the jobs`, name)
	}
	return jobs[i].run(given)
}

func listJobs(w io.Writer) {
	for _, j := range jobs {
		fmt.Fprintf(w, "%s\n    %s\n", j.usage(), j.about)
	}
}

// usage is the command that runs the job with its defaults.
func (j job) usage() string {
	text := "make long JOB=" + j.name
	for _, v := range j.variables {
		if strings.Contains(v.byDefault, " ") {
			text += fmt.Sprintf(" %s=%q", v.name, v.byDefault)
		} else {
			text += fmt.Sprintf(" %s=%s", v.name, v.byDefault)
		}
	}
	return text
}

func (j job) run(given map[string]string) error {
	values, err := j.values(given)
	if err != nil {
		return err
	}
	// The terminal interrupts the command too. It has guests and daemons to end, so we wait for it.
	signal.Notify(make(chan os.Signal, 1), os.Interrupt)
	for _, text := range j.commands {
		args := expand(text, values)
		c := exec.Command(args[0], args[1:]...)
		c.Stdin, c.Stdout, c.Stderr = os.Stdin, os.Stdout, os.Stderr
		if dir := values["KUBE_BIN"]; dir != "" {
			c.Env = append(os.Environ(), "PATH="+os.Getenv("PATH")+":"+dir)
		}
		if err := c.Run(); err != nil {
			return fmt.Errorf("%s: %w", strings.Join(args, " "), err)
		}
	}
	return nil
}

// values returns the value of each of the job's variables, and of PWD. It refuses a name that the job does not have, because
// a run of hours would otherwise ignore a misspelt one. The variables of Go and of our tests are let through: make exports them.
func (j job) values(given map[string]string) (map[string]string, error) {
	top, err := os.Getwd()
	if err != nil {
		return nil, err
	}
	values := map[string]string{"PWD": top}
	for _, v := range j.variables {
		value, isGiven := given[v.name]
		if !isGiven {
			value = os.Getenv(v.name)
		}
		if value != "" && slices.Contains(pathVariables, v.name) && !filepath.IsAbs(value) {
			value = filepath.Join(top, value)
		}
		values[v.name] = cmp.Or(value, v.byDefault)
	}
	for name := range given {
		if _, known := values[name]; !known && !strings.HasPrefix(name, "GO") && !strings.HasPrefix(name, "URBD_") {
			return nil, fmt.Errorf("the job %s has no variable %s; with all of its variables it is: %s", j.name, name, j.usage())
		}
	}
	return values, nil
}

var reference = regexp.MustCompile(`\$[A-Z_]+`)

// expand turns one of a job's commands into a program and its arguments.
func expand(command string, values map[string]string) (args []string) {
	value := func(name string) string { return values[strings.TrimPrefix(name, "$")] }
	for word := range strings.FieldsSeq(command) {
		switch name := reference.FindString(word); {
		case word == name+"...":
			args = append(args, strings.Fields(value(name))...)
		case strings.HasPrefix(word, name+"?"):
			if value(name) != "" {
				args = append(args, strings.TrimPrefix(word, name+"?"))
			}
		default:
			args = append(args, reference.ReplaceAllStringFunc(word, value))
		}
	}
	return args
}
