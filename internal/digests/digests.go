// Package digests knows the names under which a hash algorithm may be configured.
package digests

import "slices"

// builds are the suffixes by which the kernel's crypto drivers name an implementation of an algorithm. Other suffixes
// belong to the algorithm's name, as in "sha512-256".
var builds = []string{"generic", "lib", "asm", "x86", "intel", "pclmul", "ssse3", "avx", "avx2", "ni",
	"arm", "arm64", "arm-ce", "arm64-ce", "arm-neon", "arm64-neon", "ce", "neon",
	"s390", "vx", "powerpc", "ppc", "ppc-spe", "vpmsum", "sparc", "sparc64", "octeon", "mips", "riscv", "loongarch",
	"padlock", "padlock-nano"}

// Algorithm returns the algorithm behind the name of a kernel's driver, such as
// crct10dif-pclmul; any other name is returned as it is.
func Algorithm(name string) string {
	for i := range len(name) {
		if name[i] == '-' && slices.Contains(builds, name[i+1:]) {
			return name[:i]
		}
	}
	return name
}
