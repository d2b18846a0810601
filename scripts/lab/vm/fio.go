package vm

import (
	"debug/elf"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// standIns is where the guest has what standIn makes: not below /run or /tmp, which the
// nodes of a lab have for themselves.
const standIns = "/usr/local/lib/guest"

// unused lists the libraries by which Debian's fio reaches storage that no guest has, with the prefixes of their
// functions. They depend on 50 others, and loading them all takes the emulator more than a second for each job.
var unused = map[string]string{
	"librbd.so.1": "rbd_", "librados.so.2": "rados_", "libgfapi.so.0": "glfs_", "libnbd.so.0": "nbd_",
	"libpmem.so.1": "pmem_", "libpmemblk.so.1": "pmemblk_", "libibverbs.so.1": "ibv_", "librdmacm.so.1": "rdma_",
}

// standIn compiles a stub library that fio can load instead of the unused ones. It has the functions that fio links to,
// and each of them aborts. work is a directory for the build. The result is nil if fio is not installed.
func standIn(work string) ([]byte, error) {
	path, err := exec.LookPath("fio")
	if err != nil {
		return nil, nil // there is none to load them
	}
	fio, err := elf.Open(path)
	if err != nil {
		return nil, err
	}
	defer fio.Close()
	symbols, err := fio.ImportedSymbols()
	if err != nil {
		return nil, err
	}
	prefixes := slices.Collect(maps.Values(unused))
	var source, script strings.Builder
	versions := map[string]string{} // names of functions, by version
	for _, s := range symbols {
		if prefix, _, _ := strings.Cut(s.Name, "_"); slices.Contains(prefixes, prefix+"_") {
			fmt.Fprintf(&source, "void %s(void) { __builtin_trap(); }\n", s.Name)
			versions[s.Version] += s.Name + ";"
		}
	}
	delete(versions, "")
	for version, names := range versions {
		fmt.Fprintf(&script, "%s { %s };\n", version, names)
	}
	c, ld, lib := filepath.Join(work, "unused.c"), filepath.Join(work, "unused.map"), filepath.Join(work, "unused.so")
	if err := os.WriteFile(c, []byte(source.String()), 0o600); err != nil {
		return nil, err
	}
	if err := os.WriteFile(ld, []byte(script.String()), 0o600); err != nil {
		return nil, err
	}
	if _, err := run(work, "gcc", "-shared", "-fPIC", "-nostdlib", "-Wl,--version-script="+ld, "-o", lib, c); err != nil {
		return nil, err
	}
	return os.ReadFile(lib)
}
