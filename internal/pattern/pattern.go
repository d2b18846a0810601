// Package pattern has regular expressions that are compiled at their first use. One command of urbdadm starts several
// programs, and each would otherwise compile the expressions of all verbs before it begins.
package pattern

import (
	"regexp"
	"sync"
)

// Lazy is regexp.MustCompile for a variable of a package. scripts/check compiles each expression that it is given.
func Lazy(expression string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(expression) })
}
