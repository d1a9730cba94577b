package rowformat

// MetadataTick is the metadata key that holds the time of a recurring message's tick.
const MetadataTick = "watermill-inbox-tick"
