package allnodes

import (
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/internal/prose"
)

// The roles of rows that have no volume.
const (
	roleUnknown = "unknown" // The node, or its daemon, has not answered.
	roleDown    = "down"    // The resource is not up there.
)

// A Row is a volume on a node, as that node sees it.
type Row struct {
	Resource string `json:"resource"`
	Node     string `json:"node"`
	Role     string `json:"role"`
	*health.Volume
}

func rowsOf(resource string, nodes []string, answers map[string]answer) (rows []Row) {
	for _, node := range nodes {
		switch r := answers[node].resource(resource); {
		case r == nil:
			rows = append(rows, Row{resource, node, roleUnknown, nil})
		case r.Role == "":
			rows = append(rows, Row{resource, node, roleDown, nil})
		case len(r.Volumes) == 0:
			rows = append(rows, Row{resource, node, r.Role, nil})
		default:
			for i := range r.Volumes {
				rows = append(rows, Row{resource, node, r.Role, &r.Volumes[i]})
			}
		}
	}
	return rows
}

// Table returns the rows for people.
func (o *Overview) Table() string {
	var text strings.Builder
	w := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "RESOURCE\tNODE\tROLE\tDISK\tSIZE\tGOOD COPIES")
	for _, r := range o.Rows {
		if r.Volume == nil {
			fmt.Fprintf(w, "%s\t%s\t%s\t-\t-\t-\n", r.Resource, r.Node, r.Role)
			continue
		}
		disk := r.Disk
		if r.IsClient {
			disk = "none"
		}
		fmt.Fprintf(w, "%s/%d\t%s\t%s\t%s\t%s\t%d of %d\n", r.Resource, r.Number, r.Node, r.Role, disk, prose.Size(r.Bytes), r.GoodCopies, r.Copies)
	}
	_ = w.Flush() // A Builder takes everything.
	return text.String()
}

// smallDisks names the disks that keep a volume from using the room of the others.
func smallDisks(rows []Row) (notes []string) {
	hasSpareRoom := func(r Row) bool { return r.Volume != nil && r.RoomBytes >= r.Bytes+health.NoticeableRoom<<9 }
	for _, r := range rows {
		isSmall := r.Volume != nil && r.RoomBytes != 0 && !hasSpareRoom(r)
		if isSmall && slices.ContainsFunc(rows, func(other Row) bool { return hasSpareRoom(other) && other.Number == r.Number }) {
			notes = append(notes, fmt.Sprintf("The disk of %s has room for only %s of %s/%d, and another one has more.", r.Node, prose.Size(r.RoomBytes), r.Resource, r.Number))
		}
	}
	return notes
}
