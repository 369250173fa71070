"""``podwire learn``: lessons that break a cluster and check the learner's repair with packets."""
