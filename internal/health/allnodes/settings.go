package allnodes

import (
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/replication/uuid"
)

// This file compares the settings that have to be equal on all nodes, for "urbdadm health --all-nodes". Each node
// reports its settings as named texts. A secret is reported only as a digest, with a salt that the asking node draws
// anew for each run.

const secretName = "shared-secret"

// ServiceName is the setting that has the service. Its values are not shown, because the check may hold a password.
const ServiceName = "the service"

// ofConnection is the name of a setting of a connection, which is the same at both of its ends.
func ofConnection(option, one, other string) string {
	return fmt.Sprintf("%s between %s and %s", option, min(one, other), max(one, other))
}

// Settings returns the settings of a running resource that other nodes must have too. nodes are those of its
// configuration. A secret is replaced by its digest with salt, and is left out if salt is empty.
func Settings(r *control.Resource, node string, nodes []string, salt string) map[string]string {
	var volumes []uint32
	for i := range r.Devices {
		volumes = append(volumes, r.Devices[i].Volume)
	}
	all := map[string]string{
		"quorum":                    quorumText(r.Opts.Quorum),
		"quorum-minimum-redundancy": quorumText(r.Opts.QuorumMinRedundancy),
		"the list of volumes":       fmt.Sprint(volumes),
		"the node-id of " + node:    fmt.Sprint(r.Opts.NodeID),
	}
	if len(nodes) > 0 {
		all["the list of nodes"] = fmt.Sprint(slices.Sorted(slices.Values(nodes)))
	}
	for i := range r.Connections {
		c := &r.Connections[i]
		all["the node-id of "+c.Net.Name] = fmt.Sprint(c.PeerNodeID)
		for option, value := range netSettings(&c.Net, salt) {
			all[ofConnection(option, node, c.Net.Name)] = fmt.Sprint(value)
		}
	}
	return all
}

func netSettings(net *control.NetConf, salt string) map[string]any {
	all := map[string]any{
		"protocol":            string(rune('A' + net.WireProtocol - genl.ProtocolA)),
		"allow-two-primaries": net.TwoPrimaries,
		"after-sb-0pri":       uuid.Policy(net.AfterSB0P),
		"after-sb-1pri":       uuid.Policy(net.AfterSB1P),
		"after-sb-2pri":       uuid.Policy(net.AfterSB2P),
		"tls":                 net.TLS,
		"load-balance-paths":  net.LoadBalancePaths,
	}
	for option, algorithm := range map[string]string{"cram-hmac-alg": net.CRAMHMACAlg, "data-integrity-alg": net.IntegrityAlg, "verify-alg": net.VerifyAlg, "csums-alg": net.CSumsAlg} {
		all[option] = fmt.Sprintf("%q", algorithm)
	}
	if salt != "" {
		digest := hmac.New(sha256.New, []byte(salt))
		digest.Write([]byte(net.SharedSecret))
		all[secretName] = fmt.Sprintf("%x", digest.Sum(nil))
	}
	return all
}

func quorumText(value int32) string {
	switch value {
	case genl.QuorumOff:
		return "off"
	case genl.QuorumMajority:
		return "majority"
	case genl.QuorumAll:
		return "all"
	}
	return fmt.Sprint(value)
}

// valuesOf returns the value of a setting on each node that has reported it.
func valuesOf(resource, name string, answers map[string]answer) map[string]string {
	values := map[string]string{}
	for node, a := range answers {
		if a.report == nil {
			continue
		}
		if value, told := a.report.Settings[resource][name]; told {
			values[node] = value
		}
	}
	return values
}

func areEqual(values map[string]string) bool {
	return len(slices.Compact(slices.Sorted(maps.Values(values)))) <= 1
}

// differingSettings returns the finding for all settings of a resource that are not equal.
func differingSettings(resource string, nodes []string, answers map[string]answer) (f Finding, found bool) {
	var names, reasons []string
	for _, node := range nodes {
		if report := answers[node].report; report != nil {
			names = slices.AppendSeq(names, maps.Keys(report.Settings[resource]))
		}
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		values := valuesOf(resource, name, answers)
		if areEqual(values) {
			continue
		}
		var each []string
		for _, node := range slices.Sorted(maps.Keys(values)) {
			each, f.Nodes = append(each, values[node]+" on "+node), append(f.Nodes, node)
		}
		if strings.HasPrefix(name, secretName) || name == ServiceName {
			reasons = append(reasons, "The nodes differ in "+name+".")
		} else {
			reasons = append(reasons, fmt.Sprintf("The nodes differ in %s: it is %s.", name, strings.Join(each, ", ")))
		}
	}
	f.Resource, f.Nodes = resource, slices.Compact(slices.Sorted(slices.Values(f.Nodes)))
	f.Finding = health.Finding{Kind: health.SettingsDiffer, Level: health.Warning, Reason: strings.Join(reasons, " "),
		Doing: "Each daemon goes by its own settings.", Risk: "The nodes may refuse each other at the next connection, or count quorum in different ways."}
	var commands []health.Command
	for _, node := range f.Nodes {
		commands = append(commands, health.Adm(node, "adjust", resource))
	}
	const ofService = "Give all nodes the same service. 'resume' does that, and first names what a node lacks for it, such as a unit."
	switch {
	case areEqual(valuesOf(resource, ServiceName, answers)):
		f.Advise("Make the configuration the same on all nodes.", commands...)
	case len(reasons) == 1:
		f.Doing, f.Risk = "Each promoter goes by its own file.", "A node may not take the service over, or may start another one."
		f.Advise(ofService, health.Adm(f.Nodes[0], "service", resource, "resume"))
	default:
		f.Advise("Make the configuration the same on all nodes. "+ofService, append(commands, health.Adm(f.Nodes[0], "service", resource, "resume"))...)
	}
	return f, len(reasons) > 0
}
