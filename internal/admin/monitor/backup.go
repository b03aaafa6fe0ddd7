package monitor

import "github.com/starling-mail/starling/internal/mailstore"

func collectBackup(e emitter, b mailstore.BackupState) {
	if b.Time.IsZero() { // without this metric, no alert is raised where other tools make the backups
		return
	}
	e.gauge("backup_timestamp_seconds",
		"When the last complete backup began, in seconds since 1970; missing before the first one.",
		float64(b.Time.Unix()))
	e.boolean("backup_damaged",
		`1 if the last "imapd backup verify", or a backup after it, has found damage in the folder of this backup.`,
		b.Damaged)
}
