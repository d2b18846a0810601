package model

import (
	"errors"
)

// Callers tell these errors apart, and package link preserves them across ssh.
var (
	ErrBusy     = errors.New("another backup is using the destination")
	ErrOlder    = errors.New("this node's data are older than the newest backup")
	ErrForeign  = errors.New("the folder belongs to another volume")
	ErrDamaged  = errors.New("the backup has been changed or damaged")
	ErrVanished = errors.New("the folder of the earlier backups is not there. Mount its disk. If it is lost for good, add --anew to begin a new one")
)

// ErrNoCatalog means that no backup has ever begun at a destination.
var ErrNoCatalog = errors.New("it has no catalog.json, so it holds no backup. Check the name of the folder")
