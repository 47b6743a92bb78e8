//! Clients record what was acknowledged, faults strike, and the data is compared with the record.
