package disk

// Stats returns the counters.
func (d *Device) Stats() Stats { return d.stats }
