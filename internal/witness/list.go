package witness

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/urbd/urbd/internal/prose"
	"github.com/urbd/urbd/internal/witness/link"
)

// This file is "urbd witness list". A site is a tenant of the witness: the servers that share one token. A site chooses
// the names of its resources, so they need not be unique, and are not trusted.

const listTimeout = 5 * time.Second

// listed is a row of the list: one resource of a site.
type listed struct {
	registration
	number link.Number
	name   string // The name is escaped, so that a site cannot send control characters to the operator's terminal.
}

func (c *Command) list() error {
	sites, err := c.folder.sites()
	if err != nil {
		return err
	}
	running, _ := c.folder.askWitness(adminRequest{}, listTimeout) // The list also works while the witness is stopped.
	var notes strings.Builder
	table := tabwriter.NewWriter(c.Out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "SITE\tRESOURCE\tID\tSERVERS\tVOLUMES")
	for _, s := range sites {
		resources, unread := c.folder.resourcesOf(s.token.Site())
		err = errors.Join(err, unread)
		if len(resources) == 0 {
			fmt.Fprintf(table, "%s\t-\t-\t-\t-\n", s.Name)
		}
		uses := map[string]int{}
		for _, r := range resources {
			uses[r.name]++
		}
		for _, r := range resources {
			fmt.Fprintf(table, "%s\t%s\t%v\t%d\t%d\n", s.Name, r.name, r.number, len(r.Servers), len(r.volumes()))
			if uses[r.name] > 1 {
				notes.WriteString(c.tellApart(s, r, running.Connected))
			}
		}
		if len(s.Calls) > 0 {
			fmt.Fprintf(&notes, "For %s the witness dials %s.\n", s.Name, strings.Join(s.Calls, ", "))
		}
	}
	err = errors.Join(err, table.Flush())
	fmt.Fprint(c.Out, notes.String())
	return err
}

func (f Folder) resourcesOf(site link.Number) (all []listed, _ error) {
	numbers, err := f.registered(site)
	for _, n := range numbers {
		r := listed{number: n}
		err = errors.Join(err, registrationFile.Read(f.registrationPath(site, n), &r.registration))
		quoted := strconv.Quote(r.Name)
		r.name = quoted[1 : len(quoted)-1]
		all = append(all, r)
	}
	return all, err
}

// tellApart returns a line that distinguishes a resource from others of the same name. Names repeat when a resource was
// lost and then created again. connected is nil if the witness does not run.
func (c *Command) tellApart(s siteEntry, r listed, connected map[string]int) string {
	text := fmt.Sprintf("In %s, the %s with the ID %v", s.Name, r.name, r.number)
	date := "an unknown date"
	if info, err := os.Stat(c.folder.registrationPath(s.token.Site(), r.number)); err == nil {
		date = prose.DateWithZone(info.ModTime().Unix())
	}
	if connected == nil {
		return fmt.Sprintf("%s was last changed on %s.\n", text, date)
	}
	return fmt.Sprintf("%s has %d of its %d servers connected, and was last changed on %s.\n", text, connected[resourceKey(s.token.Site(), r.number)], len(r.Servers), date)
}
