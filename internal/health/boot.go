package health

// Booting is the report of a resource whose unit systemd has not finished starting. What is missing then is no fault yet,
// and a command of an administrator would only get in the way.
func Booting(node, name string) Report {
	r := Down(node, name, Warning)
	f := &r.Findings[0]
	f.Reason, f.Doing, f.SelfHealing = "systemd has not finished starting urbd@"+name+".service.", "systemd brings the resource up.", true
	f.Advise("Wait for that. If it lasts, 'systemctl list-jobs' shows what systemd waits for.", Adm(node, "wait-sync", name))
	r.State = "The resource is coming up on this node."
	return r
}
