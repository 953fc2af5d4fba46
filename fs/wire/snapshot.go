package wire

// FeatureSnapshots says that the OST serves SNAPSHOT, aliases of objects, and the verb HISTORY of HEAL.
const FeatureSnapshots Features = 1 << 25

// FeatureReserveHistory says that the OST serves RESERVE.
const FeatureReserveHistory Features = 1 << 27

// HistoryBytes is the range of an object that one HistoryRequest is about.
const HistoryBytes = 1 << 20
