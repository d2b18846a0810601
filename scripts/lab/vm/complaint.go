package vm

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
)

// complaints are lines of the kernel's log that no test may cause.
var complaints = regexp.MustCompile(`(?m)^.*(WARNING: CPU|BUG: |Oops: |Kernel panic|blocked for more than|general protection fault|refcount_t:|possible recursive locking|soft lockup).*$`)

// Complaint returns what the kernel of a guest with that result directory complained
// about, with some lines around it; "" if it did not.
func Complaint(dir string) string {
	for _, name := range []string{"dmesg", "console.log"} {
		text, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			continue
		}
		if at := complaints.FindIndex(text); at != nil {
			return fmt.Sprintf("the kernel complained (%s):\n%s\n", filepath.Join(dir, name), text[at[0]:min(len(text), at[0]+4000)])
		}
	}
	return ""
}
