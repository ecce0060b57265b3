package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"nsqraft/internal/api/stats"
)

var (
	descDamaged  = describe("damaged_messages_total", "Messages that were skipped because their queue file was corrupt or missing, including those that a replica restored.")
	descBadFiles = describe("bad_files", "Files with the suffix .bad in the data directory, which preserve unreadable data.")
	descBadBytes = describe("bad_file_bytes", "Total size of the .bad files, in bytes.")
)

func describeDamage(ch chan<- *prometheus.Desc) {
	ch <- descDamaged
	ch <- descBadFiles
	ch <- descBadBytes
}

func (g gatherer) damage(d stats.Damage) {
	g.counter(descDamaged, uint64(d.Messages))
	g.gauge(descBadFiles, float64(d.BadFiles))
	g.gauge(descBadBytes, float64(d.BadBytes))
}
