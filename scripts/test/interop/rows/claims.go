package rows

import (
	"regexp"
	"slices"
	"strconv"
)

// HandshakeRules are the rules of drbd_uuid_compare that two nodes at level 101 can reach, which are all that 8.4.11
// has. Some branches are out of reach. Below level 91 or 96, rules 34 to 37, 51 and 71 return -1091 or compare other
// UUIDs. Rule 41 needs a peer with DRBD_FF_WSAME, which 8.4.11 and urbd always offer. Rules 38 and 39 exist only in
// DRBD 9.
var HandshakeRules = []int{10, 20, 30, 34, 35, 36, 37, 40, 41, 50, 51, 60, 70, 71, 80, 90, 100}

// ruleName matches the name of a row that tests rules: rule-A-B for the rules of nodes A and B, or rule-N if both reach
// the same rule.
var ruleName = regexp.MustCompile(`^rule-(\d+)(?:-(\d+))?(?:-|$)`)

// Claims tells whether the row was written for a rule.
func (r *Row) Claims(rule int) bool {
	m := ruleName.FindStringSubmatch(r.Name)
	return m != nil && slices.Contains(m[1:], strconv.Itoa(rule))
}
