package main

import (
	"fmt"
	"strings"
)

// An upgrade ends all connections, and the new daemon makes them again. This file refuses an
// upgrade after which a connection that is up now would stay down. A daemon that is started in any
// other way never asks: it has no connections to lose.

// wouldLose turns the reasons why connections could not be made again, a line each, into the
// refusal of an upgrade.
func wouldLose(why error) error {
	if why == nil {
		return nil
	}
	return fmt.Errorf("connections that are up now could not be made again:\n  %s\n"+
		"Fix that and try again. To upgrade all the same, for example because a peer has renewed its certificate since: urbd upgrade --force",
		listed(why))
}

// listed returns the first lines of an error for an indented list, and says how many more there are.
func listed(why error) string {
	const most = 5
	lines := strings.Split(why.Error(), "\n")
	if more := len(lines) - most; more > 0 {
		lines = append(lines[:most], fmt.Sprintf("and %d more", more))
	}
	return strings.Join(lines, "\n  ")
}
