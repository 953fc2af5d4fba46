package memdev

// Snapshot returns an independent copy of what is durable on the disk, as the snapshot of a volume would be.
func (d *Disk) Snapshot() *Disk {
	d.mu.Lock()
	defer d.mu.Unlock()
	snapshot := NewDisk()
	snapshot.starts = d.starts
	snapshot.committed = d.committed
	snapshot.label = d.label
	for name, table := range d.tables {
		snapshot.tables[name] = table.clone()
	}
	for id, object := range d.objects {
		snapshot.objects[id] = object.clone()
	}
	return snapshot
}
