package wire

// SimulatedVersion is the version that nsqdrill's simulated nsqds send in IDENTIFY. They register
// topics, but have no host and accept no connections. The mark is a version, because members of
// every release store and replicate that field.
const SimulatedVersion = "1.3.0+simulated"
