# Prometheus alert rules. `code` identifies the row in docs/reference/conditions.md with the cause and the fix.
# An alert about a named stream has the label `stream`.
groups:
  - name: loghold
    rules:
      - alert: LogholdDown
        expr: up{job="loghold"} == 0
        for: 5m
        labels: {severity: page}
        annotations: {code: down, summary: "Loghold on {{ $labels.instance }} is down"}
      - alert: LogholdDiskPaused
        expr: loghold_condition{code="disk_full"} > 0
        for: 10m
        labels: {severity: page}
        annotations: {code: disk_full, summary: "A disk of {{ $labels.instance }} is full, and downloads are paused"}
      - alert: LogholdDiskFailed
        expr: loghold_condition{code="disk_failed"} > 0
        for: 1m
        labels: {severity: page}
        annotations: {code: disk_failed, summary: "A disk of {{ $labels.instance }} has failed an fsync"}
      - alert: LogholdDiskAway
        expr: loghold_condition{code="disk_away"} > 0
        for: 2m
        labels: {severity: page}
        annotations: {code: disk_away, summary: "A disk of {{ $labels.instance }} is not mounted"}
      - alert: LogholdDiskFillsUp
        expr: predict_linear(loghold_disk_free_bytes[6h], 86400) < loghold_disk_kept_free_bytes
        for: 1h
        labels: {severity: ticket}
        annotations: {code: disk_fills, summary: "The disk of {{ $labels.path }} on {{ $labels.instance }} will be full within a day"}
      - alert: LogholdFetchFailed
        expr: loghold_condition{code="fetch_failed"} > 0
        for: 30m
        labels: {severity: ticket}
        annotations: {code: fetch_failed, summary: "Chunks cannot be downloaded on {{ $labels.instance }}"}
      - alert: LogholdChunksAway
        expr: loghold_condition{code="chunks_away"} > 0
        for: 5m
        labels: {severity: page}
        annotations: {code: chunks_away, summary: "Chunks cannot be found on the disks of {{ $labels.instance }}"}
      - alert: LogholdChunksDamaged
        expr: loghold_condition{code="chunks_damaged"} > 0
        for: 5m
        labels: {severity: ticket}
        annotations: {code: chunks_damaged, summary: "Chunks on {{ $labels.instance }} are corrupt"}
      - alert: LogholdSourceFailing
        expr: loghold_condition{code="source_failing"} > 0
        for: 15m
        labels: {severity: ticket}
        annotations: {code: source_failing, summary: "A download source is failing on {{ $labels.instance }}"}
      - alert: LogholdBucketAway
        expr: loghold_condition{code="bucket_away"} > 0
        for: 2m
        labels: {severity: page}
        annotations: {code: bucket_away, summary: "A bucket is unreachable from {{ $labels.instance }}"}
      - alert: LogholdBucketRefuses
        expr: loghold_condition{code="bucket_refuses"} > 0
        for: 2m
        labels: {severity: page}
        annotations: {code: bucket_refuses, summary: "A bucket cannot be read by {{ $labels.instance }}"}
      - alert: LogholdLogFull
        expr: loghold_stream_condition{code="log_full"} > 0 or on (job, instance) loghold_condition{code="log_full"} > 0
        for: 2m
        labels: {severity: page}
        annotations: {code: log_full, summary: "There is no disk space for records of {{ with $labels.stream }}the stream {{ . }}{{ else }}the logs{{ end }} on {{ $labels.instance }}"}
      - alert: LogholdLogFailed
        expr: loghold_stream_condition{code="log_failed"} > 0 or on (job, instance) loghold_condition{code="log_failed"} > 0
        for: 1m
        labels: {severity: page}
        annotations: {code: log_failed, summary: "No records can be appended to {{ with $labels.stream }}the stream {{ . }}{{ else }}a log{{ end }} on {{ $labels.instance }}"}
      - alert: LogholdLogAway
        expr: loghold_condition{code="log_away"} > 0
        for: 2m
        labels: {severity: page}
        annotations: {code: log_away, summary: "The log of {{ $labels.instance }} cannot be read"}
      - alert: LogholdJobFailing
        expr: loghold_stream_condition{code="job_failing"} > 0 or on (job, instance) loghold_condition{code="job_failing"} > 0
        for: 5m
        labels: {severity: page}
        annotations: {code: job_failing, summary: "New records of {{ with $labels.stream }}the stream {{ . }}{{ else }}a dataset{{ end }} on {{ $labels.instance }} are delayed, because a sealer or a follower is failing"}
      - alert: LogholdTableFailing
        expr: loghold_stream_condition{code="table_failing"} > 0 or on (job, instance) loghold_condition{code="table_failing"} > 0
        for: 1m
        labels: {severity: page}
        annotations: {code: table_failing, summary: "The rows of {{ with $labels.stream }}the stream {{ . }}{{ else }}a dataset{{ end }} on {{ $labels.instance }} cannot be queried"}
      - alert: LogholdTablePaused
        expr: loghold_stream_condition{code="table_paused"} > 0 or on (job, instance) loghold_condition{code="table_paused"} > 0
        for: 1m
        labels: {severity: page}
        annotations: {code: table_paused, summary: "The table of the stream {{ $labels.stream }} on {{ $labels.instance }} is paused, because the server crashed twice while processing it"}
      - alert: LogholdSealerStuck
        expr: loghold_stream_condition{code="sealer_stuck"} > 0 or on (job, instance) loghold_condition{code="sealer_stuck"} > 0
        for: 5m
        labels: {severity: page}
        annotations: {code: sealer_stuck, summary: "New records of {{ with $labels.stream }}the stream {{ . }}{{ else }}a dataset{{ end }} on {{ $labels.instance }} do not reach the store"}
      - alert: LogholdSealingHalted
        expr: loghold_condition{code="sealing_halted"} > 0
        for: 5m
        labels: {severity: page}
        annotations: {code: sealing_halted, summary: "A record on {{ $labels.instance }} blocks the sealing of a dataset"}
      - alert: LogholdRecordsUnsealed
        expr: loghold_condition{code="records_unsealed"} > 0
        for: 1h
        labels: {severity: ticket}
        annotations: {code: records_unsealed, summary: "Unsealed records are accumulating on {{ $labels.instance }}"}
      - alert: LogholdRecordsRejected
        expr: loghold_condition{code="records_rejected"} > 0
        for: 1m
        labels: {severity: ticket}
        annotations: {code: records_rejected, summary: "Records on {{ $labels.instance }} fit no table"}
      - alert: LogholdSchemaUnknown
        expr: loghold_stream_condition{code="schema_unknown"} > 0 or on (job, instance) loghold_condition{code="schema_unknown"} > 0
        for: 2m
        labels: {severity: page}
        annotations: {code: schema_unknown, summary: "Records for {{ with $labels.stream }}the stream {{ . }}{{ else }}a stream{{ end }} on {{ $labels.instance }} are refused, because their schema is unknown"}
      - alert: LogholdSchemaBlocked
        expr: loghold_stream_condition{code="schema_blocked"} > 0 or on (job, instance) loghold_condition{code="schema_blocked"} > 0
        for: 2m
        labels: {severity: page}
        annotations: {code: schema_blocked, summary: "Records for {{ with $labels.stream }}the stream {{ . }}{{ else }}a stream{{ end }} on {{ $labels.instance }} are refused, because its table cannot be rewritten for their schema"}
      - alert: LogholdRecordsUndecoded
        expr: loghold_stream_condition{code="records_undecoded"} > 0 or on (job, instance) loghold_condition{code="records_undecoded"} > 0
        for: 1m
        labels: {severity: ticket}
        annotations: {code: records_undecoded, summary: "Records of {{ with $labels.stream }}the stream {{ . }}{{ else }}a stream{{ end }} on {{ $labels.instance }} were stored undecoded"}
      - alert: LogholdCompactionOff
        expr: loghold_stream_condition{code="compaction_off"} > 0 or on (job, instance) loghold_condition{code="compaction_off"} > 0
        for: 1m
        labels: {severity: ticket}
        annotations: {code: compaction_off, summary: "The log of {{ with $labels.stream }}the topic {{ . }}{{ else }}a topic{{ end }} on {{ $labels.instance }} is large, and is not compacted"}
      - alert: LogholdFilesMissing
        expr: loghold_stream_condition{code="files_missing"} > 0 or on (job, instance) loghold_condition{code="files_missing"} > 0
        for: 1m
        labels: {severity: page}
        annotations: {code: files_missing, summary: "Files of {{ with $labels.stream }}the stream {{ . }}{{ else }}a dataset{{ end }} on {{ $labels.instance }} are missing from the store, or corrupt"}
      - alert: LogholdUpkeepFailing
        expr: loghold_stream_condition{code="upkeep_failing"} > 0 or on (job, instance) loghold_condition{code="upkeep_failing"} > 0
        for: 15m
        labels: {severity: ticket}
        annotations: {code: upkeep_failing, summary: "Files of {{ with $labels.stream }}the stream {{ . }}{{ else }}a dataset{{ end }} on {{ $labels.instance }} cannot be compacted, erased or deleted"}
      - alert: LogholdExpiryLate
        expr: loghold_stream_condition{code="expiry_late"} > 0 or on (job, instance) loghold_condition{code="expiry_late"} > 0
        for: 15m
        labels: {severity: ticket}
        annotations: {code: expiry_late, summary: "Old rows of {{ with $labels.stream }}the stream {{ . }}{{ else }}a dataset{{ end }} on {{ $labels.instance }} are not expiring, because the clock has jumped ahead"}
      - alert: LogholdExpiryHeld
        expr: loghold_stream_condition{code="expiry_held"} > 0 or on (job, instance) loghold_condition{code="expiry_held"} > 0
        for: 15m
        labels: {severity: ticket}
        annotations: {code: expiry_held, summary: "No rows of {{ with $labels.stream }}the stream {{ . }}{{ else }}a stream{{ end }} on {{ $labels.instance }} expire, because its own retention limit is no longer set"}
      - alert: LogholdRelayStuck
        expr: loghold_stream_condition{code="relay_stuck"} > 0 or on (job, instance) loghold_condition{code="relay_stuck"} > 0
        for: 2m
        labels: {severity: page}
        annotations: {code: relay_stuck, summary: "Records of {{ with $labels.stream }}the stream {{ . }}{{ else }}a log{{ end }} on {{ $labels.instance }} are not being replicated"}
      - alert: LogholdNamespaceLost
        expr: loghold_condition{code="namespace_lost"} > 0
        for: 2m
        labels: {severity: page}
        annotations: {code: namespace_lost, summary: "{{ $labels.instance }} is fenced: another server has taken over its streams"}
      - alert: LogholdJournalBehind
        expr: loghold_condition{code="journal_behind"} > 0
        for: 2m
        labels: {severity: page}
        annotations: {code: journal_behind, summary: "Replication from {{ $labels.instance }} to the bucket is lagging"}
      - alert: LogholdJournalGrows
        expr: loghold_condition{code="journal_grows"} > 0
        for: 1h
        labels: {severity: ticket}
        annotations: {code: journal_grows, summary: "{{ $labels.instance }} cannot remove old objects from its journal"}
      - alert: LogholdJournalDamaged
        expr: loghold_condition{code="journal_damaged"} > 0
        for: 5m
        labels: {severity: page}
        annotations: {code: journal_damaged, summary: "{{ $labels.instance }} has lost objects of its journal"}
      - alert: LogholdStandbyFailing
        expr: loghold_condition{code="standby_failing"} > 0
        for: 5m
        labels: {severity: page}
        annotations: {code: standby_failing, summary: "{{ $labels.instance }} reports a standby that cannot reach the bucket"}
      - alert: LogholdConsumerStuck
        expr: loghold_stream_condition{code="consumer_stuck"} > 0 or on (job, instance) loghold_condition{code="consumer_stuck"} > 0
        for: 15m
        labels: {severity: ticket}
        annotations: {code: consumer_stuck, summary: "A consumer of {{ with $labels.stream }}the stream {{ . }}{{ else }}a log{{ end }} on {{ $labels.instance }} has stopped reading"}
      - alert: LogholdFollowerStuck
        expr: loghold_condition{code="follower_stuck"} > 0
        for: 5m
        labels: {severity: page}
        annotations: {code: follower_stuck, summary: "A follower on {{ $labels.instance }} is not receiving new chunks"}
      - alert: LogholdEngineUnavailable
        expr: loghold_condition{code="engine_unavailable"} > 0
        for: 5m
        labels: {severity: page}
        annotations: {code: engine_unavailable, summary: "{{ $labels.instance }} cannot start its query engine"}
      - alert: LogholdAlertRuleFailing
        expr: loghold_condition{code="alert_rule_failing"} > 0
        for: 5m
        labels: {severity: page}
        annotations: {code: alert_rule_failing, summary: "An alert rule of {{ $labels.instance }} fails"}
      - alert: LogholdAlertDeliveryFailing
        expr: loghold_condition{code="alert_delivery_failing"} > 0
        for: 5m
        labels: {severity: page}
        annotations: {code: alert_delivery_failing, summary: "{{ $labels.instance }} cannot deliver its alerts"}
      - alert: LogholdSettingsRefused
        expr: loghold_condition{code="settings_refused"} > 0
        for: 5m
        labels: {severity: ticket}
        annotations: {code: settings_refused, summary: "{{ $labels.instance }} failed to reload its configuration, and uses the previous one"}
      - alert: LogholdConsumerLags
        expr: loghold_stream_consumer_wait_seconds > 6 * 3600 or loghold_log_consumer_wait_seconds > 6 * 3600
        for: 15m
        labels: {severity: ticket}
        annotations: {code: consumer_lags, summary: "The consumer {{ $labels.consumer }} of {{ with $labels.stream }}the stream {{ . }}{{ else }}the log{{ end }} on {{ $labels.instance }} is six hours behind"}
      - alert: LogholdLogFillsUp
        expr: predict_linear(loghold_log_disk_free_bytes[6h], 86400) < 0
        for: 1h
        labels: {severity: ticket}
        annotations: {code: log_fills, summary: "The disk of the logs on {{ $labels.instance }} will be full within a day"}
      - alert: LogholdAppendsRefused
        expr: rate(loghold_stream_appends_refused_total[5m]) > 0 or rate(loghold_log_appends_refused_total[5m]) > 0
        for: 15m
        labels: {severity: ticket}
        annotations: {code: appends_refused, summary: "Appends to {{ with $labels.stream }}the stream {{ . }}{{ else }}the log{{ end }} on {{ $labels.instance }} keep failing"}
      - alert: LogholdQueriesFail
        expr: rate(loghold_s3_answers_total{status="5xx"}[5m]) > 0 or rate(loghold_catalog_answers_total{status="5xx"}[5m]) > 0
        for: 10m
        labels: {severity: page}
        annotations: {code: queries_fail, summary: "{{ $labels.instance }} keeps returning errors to engines"}
      - alert: LogholdLogNotTrimmed
        expr: loghold_stream_condition{code="log_not_trimmed"} > 0 or on (job, instance) loghold_condition{code="log_not_trimmed"} > 0
        for: 1h
        labels: {severity: ticket}
        annotations: {code: log_not_trimmed, summary: "Old records cannot be removed from {{ with $labels.stream }}the stream {{ . }}{{ else }}a log{{ end }} on {{ $labels.instance }}"}
      - alert: LogholdCertificateEnds
        expr: loghold_condition{code="certificate_ends"} > 0
        for: 1h
        labels: {severity: ticket}
        annotations: {code: certificate_ends, summary: "The TLS certificate of {{ $labels.instance }} expires soon"}
      - alert: LogholdCertificateEnded
        expr: loghold_condition{code="certificate_ended"} > 0
        labels: {severity: page}
        annotations: {code: certificate_ended, summary: "The TLS certificate of {{ $labels.instance }} has expired"}
      # All workers report the same fleet-wide conditions.
      - alert: LogholdPlannerStopped
        expr: max(loghold_condition{code="planner_stopped"}) > 0
        for: 5m
        labels: {severity: page}
        annotations: {code: planner_stopped, summary: "The fleet has no running planner"}
      - alert: LogholdPlannerFrozen
        expr: max(loghold_condition{code="planner_frozen"}) > 0
        for: 2m
        labels: {severity: page}
        annotations: {code: planner_frozen, summary: "The fleet's placement is frozen, because too many workers are silent"}
      - alert: LogholdFleetStoreGone
        expr: max(loghold_condition{code="fleet_store_gone"}) > 0
        for: 2m
        labels: {severity: page}
        annotations: {code: fleet_store_gone, summary: "The store of a worker's chunks was removed or lost"}
      - alert: LogholdWorkersLost
        expr: max(loghold_condition{code="workers_lost"}) > 0
        for: 5m
        labels: {severity: ticket}
        annotations: {code: workers_lost, summary: "Fleet workers are lost"}
      - alert: LogholdCopiesMissing
        expr: max(loghold_condition{code="copies_missing"}) > 0
        for: 15m
        labels: {severity: page}
        annotations: {code: copies_missing, summary: "Chunks in the fleet are under-replicated"}
      - alert: LogholdFault
        expr: increase(loghold_panics_total[1h]) > 0
        labels: {severity: ticket}
        annotations: {code: fault, summary: "Loghold on {{ $labels.instance }} has panicked because of a bug"}
