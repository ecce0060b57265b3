package diskqueue

// announce passes the files of the numbered segments to Options.Announce, and withdraws the earlier ones.
// q.writing is held, or the queue is not in use yet.
func (q *Queue) announce(numbers ...int64) {
	if q.o.Announce == nil {
		return
	}
	earlier := q.announced
	q.announced = nil
	for _, n := range numbers {
		q.announced = append(q.announced, q.o.Announce(q.dir.path(q.file(n))))
		if q.o.Checksums {
			q.announced = append(q.announced, q.o.Announce(q.dir.path(q.checksumFile(n))))
		}
	}
	for _, withdraw := range earlier {
		withdraw()
	}
}
