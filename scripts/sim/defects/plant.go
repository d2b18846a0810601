package defects

import (
	_ "embed"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

//go:embed planted.diff
var planted string

// Each package with a defect gets a file that the tree does not have, and so does the simulator's program.
const (
	packageFile = `package %s

var defect string

func planted(name string) bool { return defect == name }

func Plant(name string) { defect = name }
`
	coreHook = `package replication

import plantedOwner "github.com/urbd/urbd/replication/%s"

func init() { plantInOwners = append(plantInOwners, plantedOwner.Plant) }
`
	coreFile = `package replication

var (
	defect        string
	plantInOwners []func(string)
)

func planted(name string) bool { return defect == name }

// Plant plants the defect of that name, "" for none, into all cores of this process.
func Plant(name string) {
	defect = name
	for _, plant := range plantInOwners {
		plant(name)
	}
}
`
	simFile = `package main

import "github.com/urbd/urbd/replication"

func init() { plant = replication.Plant }
`
)

// hunk is a change of one place: its text as it is and as it is planted.
type hunk struct{ file, was, is string }

// hunks reads a diff without line numbers.
func hunks(diff string) (all []hunk) {
	file := ""
	for line := range strings.Lines(diff) {
		switch {
		case strings.HasPrefix(line, "--- "):
			file = strings.TrimSpace(line[4:])
		case line == "@@\n":
			all = append(all, hunk{file: file})
		case file == "": // what stands before the first file is a comment
		default:
			h := &all[len(all)-1]
			if line[0] != '+' {
				h.was += line[1:]
			}
			if line[0] != '-' {
				h.is += line[1:]
			}
		}
	}
	return all
}

// plant returns the files of the core, in the folder dir, with all defects in them.
func plant(dir string) (map[string]string, error) {
	texts := map[string]string{}
	for _, h := range hunks(planted) {
		text, ok := texts[h.file]
		if !ok {
			data, err := os.ReadFile(filepath.Join(dir, h.file))
			if err != nil {
				return nil, err
			}
			text = string(data)
		}
		if n := strings.Count(text, h.was); n != 1 {
			return nil, fmt.Errorf("%s has these lines %d times, not once; update them in scripts/sim/defects/planted.diff:\n%s", h.file, n, h.was)
		}
		texts[h.file] = strings.Replace(text, h.was, h.is, 1)
	}
	return texts, nil
}

// Overlay writes planted copies of the core's files into the folder to, for the tree
// at top, and returns the name of the file that go build -overlay wants.
func Overlay(top, to string) (string, error) {
	texts, err := plant(filepath.Join(top, "replication"))
	if err != nil {
		return "", err
	}
	replace := map[string]string{}
	write := func(dir, name, text string) {
		copied := filepath.Join(to, strings.ReplaceAll(dir, "/", "_")+"_"+name)
		replace[filepath.Join(top, dir, name)] = copied
		if err == nil {
			err = os.WriteFile(copied, []byte(text), 0o644)
		}
	}
	for name, text := range texts {
		dir := filepath.Dir(name)
		write(filepath.Join("replication", dir), filepath.Base(name), text)
		if owner := filepath.Base(dir); dir != "." {
			write(filepath.Join("replication", dir), "planted.go", fmt.Sprintf(packageFile, owner))
			write("replication", "planted"+owner+".go", fmt.Sprintf(coreHook, dir))
		}
	}
	write("replication", "planted.go", coreFile)
	write("scripts/sim", "planted.go", simFile)
	if err != nil {
		return "", err
	}
	list, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	overlay := filepath.Join(to, "overlay.json")
	return overlay, os.WriteFile(overlay, list, 0o644)
}
