CREATE TABLE `inbox_failures` (
  `consumer` varbinary(255) NOT NULL,
  `message_id` varbinary(255) NOT NULL,
  `topic` varbinary(1024) NOT NULL,
  `attempts` int(11) NOT NULL,
  `last_error` text NOT NULL,
  `first_failed_at` bigint(20) NOT NULL DEFAULT timestampdiff(MICROSECOND,'1970-01-01',utc_timestamp(6)),
  `last_failed_at` bigint(20) NOT NULL DEFAULT timestampdiff(MICROSECOND,'1970-01-01',utc_timestamp(6)),
  PRIMARY KEY (`consumer`,`message_id`),
  KEY `inbox_failures_age` (`last_failed_at`),
  CONSTRAINT `inbox_failures_attempts_check` CHECK (`attempts` > 0)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin;
INSERT INTO `inbox_failures` VALUES
(0x73686F702F756E7772617070696E67,0x61,0x756E7772617070696E67,1,'the provider is unavailable',1798702969097080,1798702969097080),
(0x73686F702F756E7772617070696E67,0x62,0x756E7772617070696E67,1,'the provider is unavailable',1798702969530224,1798702969530224);
CREATE TABLE `inbox_messages` (
  `recorded_at` bigint(20) NOT NULL DEFAULT timestampdiff(MICROSECOND,'1970-01-01',utc_timestamp(6)),
  `state` char(1) CHARACTER SET ascii COLLATE ascii_bin NOT NULL DEFAULT 'p',
  `consumer` varbinary(280) NOT NULL,
  `message_id` varbinary(512) NOT NULL,
  `tenant_id` varbinary(255) NOT NULL DEFAULT '',
  `idempotency_key` varbinary(255) DEFAULT NULL,
  `receipt` varbinary(64) DEFAULT NULL,
  `lease_until` bigint(20) DEFAULT NULL,
  `owner` varbinary(255) DEFAULT NULL,
  PRIMARY KEY (`consumer`,`message_id`),
  KEY `inbox_messages_age` (`state`,`recorded_at`),
  CONSTRAINT `inbox_messages_lease_check` CHECK (`state` = 'l' = (`receipt` is not null) and `state` = 'l' = (`lease_until` is not null)),
  CONSTRAINT `inbox_messages_owner_check` CHECK (`state` = 'k' = (`owner` is not null))
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin;
INSERT INTO `inbox_messages` VALUES
(1798702964507263,'k',0x286465616420686F6F6B292F73686F702F7061796F757473,0x0061636D65003131,'',NULL,NULL,NULL,0x726573656E742077697468206B65792C207265706C61796564),
(1798702964507263,'p',0x286465616420686F6F6B292F73686F702F7061796F757473,0x726573656E742077697468206B65792C207265706C61796564,0x61636D65,0x3131,NULL,NULL,NULL),
(1798702964557058,'p',0x286465616420686F6F6B292F73686F702F7061796F757473,0x726573656E742C207265706C61796564,0x61636D65,NULL,NULL,NULL,NULL),
(1798702964401184,'k',0x286465616420686F6F6B292F73686F702F726566756E64696E67,0x0061636D65003130,'',NULL,NULL,NULL,0x726573656E742077697468206B65792C20726566756E646564),
(1798702964433485,'k',0x286465616420686F6F6B292F73686F702F726566756E64696E67,0x0061636D650035,'',NULL,NULL,NULL,0x726566756E646564),
(1798702965279348,'k',0x286465616420686F6F6B292F73686F702F726566756E64696E67,0x0061636D650037,'',NULL,NULL,NULL,0x6572617365642064656164),
(1798702965279348,'p',0x286465616420686F6F6B292F73686F702F726566756E64696E67,0x6572617365642064656164,0x61636D65,0x37,NULL,NULL,NULL),
(1798702964433485,'p',0x286465616420686F6F6B292F73686F702F726566756E64696E67,0x726566756E646564,0x61636D65,0x35,NULL,NULL,NULL),
(1798702964401184,'p',0x286465616420686F6F6B292F73686F702F726566756E64696E67,0x726573656E742077697468206B65792C20726566756E646564,0x61636D65,0x3130,NULL,NULL,NULL),
(1798702964470774,'p',0x286465616420686F6F6B292F73686F702F726566756E64696E67,0x726573656E742C20726566756E646564,0x61636D65,NULL,NULL,NULL,NULL),
(1798702966411157,'k',0x286465616420686F6F6B292F73686F702F756E7772617070696E67,0x0061636D65003133,'',NULL,NULL,NULL,0x64),
(1798702965912218,'p',0x286465616420686F6F6B292F73686F702F756E7772617070696E67,0x63,0x61636D65,NULL,NULL,NULL,NULL),
(1798702966411157,'p',0x286465616420686F6F6B292F73686F702F756E7772617070696E67,0x64,0x61636D65,0x3133,NULL,NULL,NULL),
(1798702966432498,'p',0x286465616420686F6F6B292F73686F702F756E7772617070696E67,0x6F757465722333324D3353535133553042384933324831513956494439363235,'',NULL,NULL,NULL,NULL),
(1798702965971181,'p',0x286465616420686F6F6B292F73686F702F756E7772617070696E67,0x6F7574657223355055494F3054394131544534504643554D514A415134354B4B,'',NULL,NULL,NULL,NULL),
(1798702974472446,'k',0x73686F702F62696C6C696E67,0x0061636D650036,'',NULL,NULL,NULL,0x63616E63656C6564207265747279),
(1798702954848335,'a',0x73686F702F62696C6C696E67,0x2873696E6365207468656E2074686520636F6E73756D6572206861732074686973206E616D6529,'',NULL,NULL,NULL,NULL),
(1798702974281863,'p',0x73686F702F62696C6C696E67,0x63616E63656C6564207265747279,0x61636D65,0x36,NULL,NULL,NULL),
(1798702975760150,'p',0x73686F702F62696C6C696E67,0x726573656E742C20657261736564,0x61636D65,NULL,NULL,NULL,NULL),
(1798702967838715,'p',0x73686F702F62696C6C696E67,0x726573656E742C2070726F636573736564,0x61636D65,NULL,NULL,NULL,NULL),
(1798702956261372,'k',0x73686F702F7061796F757473,0x0061636D650031,'',NULL,NULL,NULL,0x70726F636573736564),
(1798702955068088,'a',0x73686F702F7061796F757473,0x2873696E6365207468656E2074686520636F6E73756D6572206861732074686973206E616D6529,'',NULL,NULL,NULL,NULL),
(1798702974008790,'p',0x73686F702F7061796F757473,0x63616E63656C6564,0x61636D65,NULL,NULL,NULL,NULL),
(1798702974906532,'p',0x73686F702F7061796F757473,0x657261736564,0x61636D65,NULL,NULL,NULL,NULL),
(1798702956261372,'p',0x73686F702F7061796F757473,0x70726F636573736564,0x61636D65,0x31,NULL,NULL,NULL),
(1798702974551084,'p',0x73686F702F7061796F757473,0x726573656E742C2063616E63656C6564,0x61636D65,NULL,NULL,NULL,NULL),
(1798702954931119,'a',0x73686F702F726566756E64696E67,0x2873696E6365207468656E2074686520636F6E73756D6572206861732074686973206E616D6529,'',NULL,NULL,NULL,NULL),
(1798702975350062,'p',0x73686F702F726566756E64696E67,0x6572617365642064656164,0x61636D65,NULL,NULL,NULL,NULL),
(1798702955158428,'a',0x73686F702F756E7772617070696E67,0x2873696E6365207468656E2074686520636F6E73756D6572206861732074686973206E616D6529,'',NULL,NULL,NULL,NULL);
CREATE TABLE `inbox_schema` (
  `version` int(11) NOT NULL,
  PRIMARY KEY (`version`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
INSERT INTO `inbox_schema` VALUES
(1);
CREATE TABLE `inbox_schema_activity` (
  `box` varbinary(6) NOT NULL,
  `name` varbinary(255) NOT NULL,
  `minutes` int(11) NOT NULL,
  `minute_at` bigint(20) NOT NULL,
  `processed` bigint(20) NOT NULL,
  `failed` bigint(20) NOT NULL,
  `dead` bigint(20) NOT NULL,
  `active_at` bigint(20) NOT NULL,
  PRIMARY KEY (`box`,`minutes`,`minute_at`,`name`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin;
INSERT INTO `inbox_schema_activity` VALUES
(0x696E626F78,0x73686F702F62696C6C696E67,1,1798702920000000,1,5,4,1798702969895675),
(0x696E626F78,0x73686F702F7061796F757473,1,1798702920000000,1,2,2,1798702966498544),
(0x696E626F78,0x73686F702F726566756E64696E67,1,1798702920000000,0,4,4,1798702966498543),
(0x696E626F78,0x73686F702F756E7772617070696E67,1,1798702920000000,0,4,2,1798702969895674),
(0x696E626F78,0x73686F702F62696C6C696E67,60,1798700400000000,1,5,4,1798702969895675),
(0x696E626F78,0x73686F702F7061796F757473,60,1798700400000000,1,2,2,1798702966498544),
(0x696E626F78,0x73686F702F726566756E64696E67,60,1798700400000000,0,4,4,1798702966498543),
(0x696E626F78,0x73686F702F756E7772617070696E67,60,1798700400000000,0,4,2,1798702969895674);
CREATE TABLE `inbox_schema_attempts` (
  `box` varbinary(6) NOT NULL,
  `name` varbinary(255) NOT NULL,
  `message_id` varbinary(255) NOT NULL,
  `failed_at` bigint(20) NOT NULL,
  `attempt` int(11) NOT NULL,
  `tenant_id` varbinary(255) NOT NULL,
  `error_text` text NOT NULL,
  PRIMARY KEY (`box`,`name`,`message_id`,`failed_at`),
  KEY `inbox_schema_attempts_age` (`failed_at`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin;
INSERT INTO `inbox_schema_attempts` VALUES
(0x696E626F78,0x73686F702F62696C6C696E67,0x63616E63656C6564207265747279,1798702969041998,1,0x61636D65,'the provider is unavailable'),
(0x696E626F78,0x73686F702F62696C6C696E67,0x726573656E742077697468206B65792C2064656164,1798702964568784,1,0x61636D65,'the card was declined'),
(0x696E626F78,0x73686F702F62696C6C696E67,0x726573656E742C2064656164,1798702964572255,1,0x61636D65,'the card was declined'),
(0x696E626F78,0x73686F702F62696C6C696E67,0x726573656E742C2070726F636573736564,1798702964584758,1,0x61636D65,'the card was declined'),
(0x696E626F78,0x73686F702F7061796F757473,0x726573656E742077697468206B65792C207265706C61796564,1798702964158920,1,0x61636D65,'the card was declined'),
(0x696E626F78,0x73686F702F7061796F757473,0x726573656E742C207265706C61796564,1798702964180045,1,0x61636D65,'the card was declined'),
(0x696E626F78,0x73686F702F726566756E64696E67,0x726566756E646564,1798702963707657,1,0x61636D65,'the card was declined'),
(0x696E626F78,0x73686F702F726566756E64696E67,0x726573656E742077697468206B65792C20726566756E646564,1798702964071248,1,0x61636D65,'the card was declined'),
(0x696E626F78,0x73686F702F726566756E64696E67,0x726573656E742C20726566756E646564,1798702964095439,1,0x61636D65,'the card was declined'),
(0x696E626F78,0x73686F702F756E7772617070696E67,0x61,1798702969465119,1,0x61636D65,'the provider is unavailable'),
(0x696E626F78,0x73686F702F756E7772617070696E67,0x62,1798702969855837,1,0x61636D65,'the provider is unavailable'),
(0x696E626F78,0x73686F702F756E7772617070696E67,0x63,1798702965461306,1,0x61636D65,'the card was declined'),
(0x696E626F78,0x73686F702F756E7772617070696E67,0x64,1798702966074172,1,0x61636D65,'the card was declined');
CREATE TABLE `inbox_schema_history` (
  `id` bigint(20) unsigned NOT NULL AUTO_INCREMENT,
  `version_id` bigint(20) NOT NULL,
  `is_applied` tinyint(1) NOT NULL,
  `tstamp` datetime DEFAULT current_timestamp(),
  PRIMARY KEY (`id`)
) ENGINE=InnoDB AUTO_INCREMENT=9 DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
INSERT INTO `inbox_schema_history` VALUES
(1,0,1,'2026-12-31 07:42:31'),
(2,1,1,'2026-12-31 07:42:31'),
(3,2,1,'2026-12-31 07:42:31'),
(4,3,1,'2026-12-31 07:42:31'),
(5,4,1,'2026-12-31 07:42:31'),
(6,5,1,'2026-12-31 07:42:31'),
(7,6,1,'2026-12-31 07:42:31'),
(8,7,1,'2026-12-31 07:42:31');
CREATE TABLE `inbox_schema_pauses` (
  `box` varbinary(6) NOT NULL,
  `name` varbinary(255) NOT NULL,
  `paused_at` bigint(20) NOT NULL,
  `paused_by` text NOT NULL,
  `reason` text NOT NULL,
  PRIMARY KEY (`box`,`name`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin;
INSERT INTO `inbox_schema_pauses` VALUES
(0x696E626F78,0x73686F702F7061796F757473,1798702969904451,'operator','the provider is down'),
(0x696E626F78,0x73686F702F756E7772617070696E67,1798702969915998,'operator','the provider is down'),
(0x6F7574626F78,0x696E766F69636573,1798702952757493,'operator','the provider is down');
CREATE TABLE `inbox_schema_routers` (
  `id` varbinary(32) NOT NULL,
  `name` text NOT NULL,
  `host` text NOT NULL,
  `version` text NOT NULL,
  `consumers` mediumtext NOT NULL,
  `purge_lag` bigint(20) NOT NULL,
  `seen_at` bigint(20) NOT NULL,
  PRIMARY KEY (`id`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin;
CREATE TABLE `inbox_stored` (
  `seq` bigint(20) NOT NULL,
  `consumer` varbinary(280) NOT NULL,
  `topic` varbinary(1024) NOT NULL,
  `message_id` varbinary(255) NOT NULL,
  `tenant_id` varbinary(255) NOT NULL DEFAULT '',
  `idempotency_key` varbinary(255) DEFAULT NULL,
  `ordering_key` varbinary(255) DEFAULT NULL,
  `payload` longblob NOT NULL,
  `metadata` longtext NOT NULL,
  `content_type` varbinary(255) DEFAULT NULL,
  `source` varbinary(255) DEFAULT NULL,
  `occurred_at` bigint(20) DEFAULT NULL,
  `due_at` bigint(20) NOT NULL DEFAULT timestampdiff(MICROSECOND,'1970-01-01',utc_timestamp(6)),
  `state` enum('accepted','leased','processed','dead') NOT NULL DEFAULT 'accepted',
  `attempt` int(11) NOT NULL DEFAULT 0,
  `rejections` int(11) NOT NULL DEFAULT 0,
  `lease_owner` varbinary(255) DEFAULT NULL,
  `receipt` varbinary(64) DEFAULT NULL,
  `lease_until` bigint(20) DEFAULT NULL,
  `last_error` text DEFAULT NULL,
  `finished_at` bigint(20) DEFAULT NULL,
  `lane` varbinary(255) DEFAULT NULL,
  PRIMARY KEY (`seq`),
  KEY `inbox_stored_id` (`consumer`,`message_id`),
  KEY `inbox_stored_due` (`consumer`,`state`,`ordering_key`,`due_at`,`seq`),
  KEY `inbox_stored_order` (`consumer`,`lane`,`seq`),
  KEY `inbox_stored_finished` (`state`,`finished_at`,`seq`),
  KEY `inbox_stored_failed` (`consumer`,`state`,`last_error`(1)),
  KEY `inbox_stored_failed_key` (`idempotency_key`,`state`),
  KEY `inbox_stored_listed` (`consumer`,`state`,`seq`),
  KEY `inbox_stored_time` (`consumer`,`state`,`due_at`,`seq`),
  CONSTRAINT `inbox_stored_lane_check` CHECK (`lane` <=> if(`finished_at` is null,`ordering_key`,NULL)),
  CONSTRAINT `inbox_stored_lease_check` CHECK (`state` = 'leased' = (`receipt` is not null) and `state` = 'leased' = (`lease_until` is not null) and `state` = 'leased' = (`lease_owner` is not null)),
  CONSTRAINT `inbox_stored_finished_check` CHECK (`state` in ('processed','dead') = (`finished_at` is not null)),
  CONSTRAINT `inbox_stored_dead_check` CHECK (`state` <> 'dead' or `last_error` is not null)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin;
INSERT INTO `inbox_stored` VALUES
(1048576,0x73686F702F62696C6C696E67,0x62696C6C696E67,0x726573656E742C2064656164,0x61636D65,NULL,NULL,0x726573656E742C2064656164,'{\"sent_at\":\"first\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"cmVzZW50LCBkZWFk\\\",\\\"row\\\":\\\"shop/billing resent, dead\\\",\\\"broker\\\":true,\\\"undecorated\\\":true,\\\"key_confirmed\\\":true,\\\"probed\\\":true}\"}',NULL,NULL,NULL,1798702964799091,'dead',1,1,NULL,NULL,NULL,'the card was declined',1798702964799091,NULL),
(2097152,0x73686F702F62696C6C696E67,0x62696C6C696E67,0x726573656E742077697468206B65792C2064656164,0x61636D65,0x39,NULL,0x726573656E742077697468206B65792C2064656164,'{\"key\":\"9\",\"sent_at\":\"first\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"cmVzZW50IHdpdGgga2V5LCBkZWFk\\\",\\\"row\\\":\\\"shop/billing resent with key, dead\\\",\\\"broker\\\":true,\\\"undecorated\\\":true,\\\"key_confirmed\\\":true,\\\"recompute_key\\\":true,\\\"probed\\\":true}\"}',NULL,NULL,NULL,1798702964804552,'dead',1,1,NULL,NULL,NULL,'the card was declined',1798702964804552,NULL),
(3145728,0x73686F702F726566756E64696E67,0x726566756E64696E67,0x726573656E742C20726566756E646564,0x61636D65,NULL,NULL,0x726573656E742C20726566756E646564,'{\"sent_at\":\"first\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"cmVzZW50LCByZWZ1bmRlZA==\\\",\\\"row\\\":\\\"shop/refunding resent, refunded\\\",\\\"broker\\\":true,\\\"undecorated\\\":true,\\\"key_confirmed\\\":true,\\\"probed\\\":true}\"}',NULL,NULL,NULL,1798702964368029,'dead',1,1,NULL,NULL,NULL,'the card was declined',1798702964368029,NULL),
(4194304,0x73686F702F726566756E64696E67,0x726566756E64696E67,0x726573656E742077697468206B65792C20726566756E646564,0x61636D65,0x3130,NULL,0x726573656E742077697468206B65792C20726566756E646564,'{\"key\":\"10\",\"sent_at\":\"first\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"cmVzZW50IHdpdGgga2V5LCByZWZ1bmRlZA==\\\",\\\"row\\\":\\\"shop/refunding resent with key, refunded\\\",\\\"broker\\\":true,\\\"undecorated\\\":true,\\\"key_confirmed\\\":true,\\\"recompute_key\\\":true,\\\"probed\\\":true}\"}',NULL,NULL,NULL,1798702964331696,'dead',1,1,NULL,NULL,NULL,'the card was declined',1798702964331696,NULL),
(8388608,0x73686F702F62696C6C696E67,0x62696C6C696E67,0x726573656E742C20657261736564,0x61636D65,NULL,NULL,'','{}',NULL,NULL,NULL,1798702964862288,'processed',1,0,NULL,NULL,NULL,NULL,1798702975760150,NULL),
(9437184,0x73686F702F726566756E64696E67,0x726566756E64696E67,0x726566756E646564,0x61636D65,0x35,NULL,0x726566756E646564,'{\"key\":\"5\",\"sent_at\":\"first\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"cmVmdW5kZWQ=\\\",\\\"row\\\":\\\"shop/refunding refunded\\\",\\\"broker\\\":true,\\\"undecorated\\\":true,\\\"key_confirmed\\\":true,\\\"recompute_key\\\":true,\\\"probed\\\":true}\"}',NULL,NULL,NULL,1798702964277459,'dead',0,1,NULL,NULL,NULL,'the card was declined',1798702964277459,NULL),
(10485760,0x73686F702F726566756E64696E67,0x726566756E64696E67,0x6572617365642064656164,0x61636D65,0x37,NULL,'','{}',NULL,NULL,NULL,1798702965165006,'processed',0,0,NULL,NULL,NULL,NULL,1798702975350062,NULL),
(11534336,0x73686F702F756E7772617070696E67,0x756E7772617070696E67,0x63,0x61636D65,NULL,NULL,0x696E6E65722C20726566756E646564,'{\"new_id\":\"c\",\"sent_at\":\"first\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"b3V0ZXI=\\\",\\\"row\\\":\\\"shop/unwrapping c\\\",\\\"broker\\\":true,\\\"undecorated\\\":true,\\\"key_confirmed\\\":true,\\\"generated_id\\\":true,\\\"inner_id\\\":\\\"c\\\",\\\"delivered_id\\\":\\\"outer\\\",\\\"probed\\\":true}\"}',NULL,NULL,NULL,1798702965878524,'dead',0,1,NULL,NULL,NULL,'the card was declined',1798702965878524,NULL),
(13631488,0x73686F702F756E7772617070696E67,0x756E7772617070696E67,0x64,0x61636D65,0x3133,NULL,0x696E6E65722077697468206B65792C20726566756E646564,'{\"new_id\":\"d\",\"new_key\":\"13\",\"sent_at\":\"first\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"b3V0ZXI=\\\",\\\"row\\\":\\\"shop/unwrapping d\\\",\\\"broker\\\":true,\\\"undecorated\\\":true,\\\"key_confirmed\\\":true,\\\"generated_id\\\":true,\\\"inner_id\\\":\\\"d\\\",\\\"delivered_id\\\":\\\"outer\\\",\\\"probed\\\":true}\"}',NULL,NULL,NULL,1798702966400391,'dead',0,1,NULL,NULL,NULL,'the card was declined',1798702966400391,NULL),
(16777216,0x73686F702F62696C6C696E67,0x62696C6C696E67,0x63616E63656C6564207265747279,0x61636D65,0x36,NULL,0x63616E63656C6564207265747279,'{\"key\":\"6\",\"sent_at\":\"first\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"Y2FuY2VsZWQgcmV0cnk=\\\",\\\"row\\\":\\\"shop/billing canceled retry\\\",\\\"broker\\\":true,\\\"undecorated\\\":true,\\\"key_confirmed\\\":true,\\\"recompute_key\\\":true,\\\"probed\\\":true}\"}',NULL,NULL,NULL,1798707159639618,'processed',0,0,NULL,NULL,NULL,'the provider is unavailable',1798702974281863,NULL),
(17825792,0x73686F702F756E7772617070696E672028776169747320666F7220697473206E6578742074727929,0x756E7772617070696E67,0x61,0x61636D65,NULL,NULL,0x696E6E65722C207265747279696E67,'{\"new_id\":\"a\",\"sent_at\":\"first\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"b3V0ZXI=\\\",\\\"row\\\":\\\"shop/unwrapping a\\\",\\\"broker\\\":true,\\\"undecorated\\\":true,\\\"key_confirmed\\\":true,\\\"generated_id\\\":true,\\\"inner_id\\\":\\\"a\\\",\\\"delivered_id\\\":\\\"outer\\\",\\\"probed\\\":true}\"}',NULL,NULL,NULL,1798706010227404,'accepted',0,1,NULL,NULL,NULL,'the provider is unavailable',NULL,NULL),
(19922944,0x73686F702F756E7772617070696E672028776169747320666F7220697473206E6578742074727929,0x756E7772617070696E67,0x62,0x61636D65,0x3132,NULL,0x696E6E65722077697468206B65792C207265747279696E67,'{\"new_id\":\"b\",\"new_key\":\"12\",\"sent_at\":\"first\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"b3V0ZXI=\\\",\\\"row\\\":\\\"shop/unwrapping b\\\",\\\"broker\\\":true,\\\"undecorated\\\":true,\\\"key_confirmed\\\":true,\\\"generated_id\\\":true,\\\"inner_id\\\":\\\"b\\\",\\\"delivered_id\\\":\\\"outer\\\",\\\"probed\\\":true}\"}',NULL,NULL,NULL,1798706640901260,'accepted',0,1,NULL,NULL,NULL,'the provider is unavailable',NULL,NULL),
(22020096,0x73686F702F7061796F7574732028776169747320666F7220697473206E6578742074727929,0x7061796F757473,0x6475706C6963617465206F662070726F636573736564,0x61636D65,0x31,NULL,0x70726F636573736564,'{\"key\":\"1\",\"sent_at\":\"first\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"ZHVwbGljYXRlIG9mIHByb2Nlc3NlZA==\\\",\\\"row\\\":\\\"shop/payouts duplicate of processed\\\",\\\"broker\\\":true,\\\"undecorated\\\":true,\\\"key_confirmed\\\":true,\\\"recompute_key\\\":true,\\\"probed\\\":true}\"}',NULL,NULL,NULL,1798702970613893,'accepted',0,0,NULL,NULL,NULL,NULL,NULL,NULL),
(23068672,0x73686F702F7061796F7574732028776169747320666F7220697473206E6578742074727929,0x7061796F757473,0x706175736564,0x61636D65,NULL,NULL,0x706175736564,'{\"sent_at\":\"first\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"cGF1c2Vk\\\",\\\"row\\\":\\\"shop/payouts paused\\\",\\\"broker\\\":true,\\\"undecorated\\\":true}\"}',NULL,NULL,NULL,1798702970884844,'accepted',0,0,NULL,NULL,NULL,NULL,NULL,NULL),
(24117248,0x73686F702F7061796F7574732028776169747320666F7220697473206E6578742074727929,0x7061796F757473,0x7061757365642077697468206B6579,0x61636D65,0x32,NULL,0x7061757365642077697468206B6579,'{\"key\":\"2\",\"sent_at\":\"first\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"cGF1c2VkIHdpdGgga2V5\\\",\\\"row\\\":\\\"shop/payouts paused with key\\\",\\\"broker\\\":true,\\\"undecorated\\\":true,\\\"recompute_key\\\":true,\\\"key_from_message\\\":true}\"}',NULL,NULL,NULL,1798702971071571,'accepted',0,0,NULL,NULL,NULL,NULL,NULL,NULL),
(25165824,0x73686F702F7061796F7574732028776169747320666F7220697473206E6578742074727929,0x7061796F757473,0x6475706C6963617465206F6620706175736564,0x61636D65,0x32,NULL,0x7061757365642077697468206B6579,'{\"key\":\"2\",\"sent_at\":\"first\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"ZHVwbGljYXRlIG9mIHBhdXNlZA==\\\",\\\"row\\\":\\\"shop/payouts duplicate of paused\\\",\\\"broker\\\":true,\\\"undecorated\\\":true,\\\"recompute_key\\\":true,\\\"key_from_message\\\":true}\"}',NULL,NULL,NULL,1798702971249900,'accepted',0,0,NULL,NULL,NULL,NULL,NULL,NULL),
(26214400,0x73686F702F7061796F7574732028776169747320666F7220697473206E6578742074727929,0x7061796F757473,0x6669727374207769746820612077726F6E67206B6579,0x61636D65,0x31,NULL,0x6669727374207769746820612077726F6E67206B6579,'{\"key\":\"1\",\"new_key\":\"3\",\"sent_at\":\"first\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"Zmlyc3Qgd2l0aCBhIHdyb25nIGtleQ==\\\",\\\"row\\\":\\\"shop/payouts first with a wrong key\\\",\\\"broker\\\":true,\\\"undecorated\\\":true,\\\"recompute_key\\\":true,\\\"key_from_message\\\":true}\"}',NULL,NULL,NULL,1798702971494770,'accepted',0,0,NULL,NULL,NULL,NULL,NULL,NULL),
(27262976,0x73686F702F7061796F7574732028776169747320666F7220697473206E6578742074727929,0x7061796F757473,0x7365636F6E64207769746820612077726F6E67206B6579,0x61636D65,0x31,NULL,0x7365636F6E64207769746820612077726F6E67206B6579,'{\"key\":\"1\",\"new_key\":\"4\",\"sent_at\":\"first\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"c2Vjb25kIHdpdGggYSB3cm9uZyBrZXk=\\\",\\\"row\\\":\\\"shop/payouts second with a wrong key\\\",\\\"broker\\\":true,\\\"undecorated\\\":true,\\\"recompute_key\\\":true,\\\"key_from_message\\\":true}\"}',NULL,NULL,NULL,1798702971637825,'accepted',0,0,NULL,NULL,NULL,NULL,NULL,NULL),
(28311552,0x73686F702F7061796F757473,0x7061796F757473,0x63616E63656C6564,0x61636D65,NULL,NULL,0x63616E63656C6564,'{\"sent_at\":\"first\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"Y2FuY2VsZWQ=\\\",\\\"row\\\":\\\"shop/payouts canceled\\\",\\\"broker\\\":true,\\\"undecorated\\\":true}\"}',NULL,NULL,NULL,1798702971842759,'processed',0,0,NULL,NULL,NULL,NULL,1798702974008790,NULL),
(29360128,0x73686F702F7061796F757473,0x7061796F757473,0x657261736564,0x61636D65,NULL,NULL,'','{}',NULL,NULL,NULL,1798702972047914,'processed',0,0,NULL,NULL,NULL,NULL,1798702974906532,NULL),
(30408704,0x73686F702F7061796F7574732028776169747320666F7220697473206E6578742074727929,0x7061796F757473,0x726573656E74,0x61636D65,NULL,NULL,0x726573656E74,'{\"sent_at\":\"first\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"cmVzZW50\\\",\\\"row\\\":\\\"shop/payouts resent\\\",\\\"broker\\\":true,\\\"undecorated\\\":true}\"}',NULL,NULL,NULL,1798702972185560,'accepted',0,0,NULL,NULL,NULL,NULL,NULL,NULL),
(31457280,0x73686F702F7061796F7574732028776169747320666F7220697473206E6578742074727929,0x7061796F757473,0x726573656E742077697468206B6579,0x61636D65,0x38,NULL,0x726573656E742077697468206B6579,'{\"key\":\"8\",\"sent_at\":\"first\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"cmVzZW50IHdpdGgga2V5\\\",\\\"row\\\":\\\"shop/payouts resent with key\\\",\\\"broker\\\":true,\\\"undecorated\\\":true,\\\"recompute_key\\\":true,\\\"key_from_message\\\":true}\"}',NULL,NULL,NULL,1798702972255574,'accepted',0,0,NULL,NULL,NULL,NULL,NULL,NULL),
(32505856,0x73686F702F7061796F757473,0x7061796F757473,0x726573656E742C2063616E63656C6564,0x61636D65,NULL,NULL,0x726573656E742C2063616E63656C6564,'{\"sent_at\":\"first\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"cmVzZW50LCBjYW5jZWxlZA==\\\",\\\"row\\\":\\\"shop/payouts resent, canceled\\\",\\\"broker\\\":true,\\\"undecorated\\\":true}\"}',NULL,NULL,NULL,1798702972343729,'processed',0,0,NULL,NULL,NULL,NULL,1798702974551084,NULL),
(33554432,0x73686F702F756E7772617070696E672028776169747320666F7220697473206E6578742074727929,0x756E7772617070696E67,0x65,0x61636D65,NULL,NULL,0x666972737420696E6E65722C20706175736564,'{\"new_id\":\"e\",\"sent_at\":\"first\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"b3V0ZXI=\\\",\\\"row\\\":\\\"shop/unwrapping e\\\",\\\"broker\\\":true,\\\"undecorated\\\":true,\\\"key_confirmed\\\":true,\\\"generated_id\\\":true,\\\"inner_id\\\":\\\"e\\\",\\\"delivered_id\\\":\\\"outer\\\",\\\"probed\\\":true}\"}',NULL,NULL,NULL,1798702972500124,'accepted',0,0,NULL,NULL,NULL,NULL,NULL,NULL),
(34603008,0x73686F702F756E7772617070696E672028776169747320666F7220697473206E6578742074727929,0x756E7772617070696E67,0x66,0x61636D65,NULL,NULL,0x7365636F6E6420696E6E65722C20706175736564,'{\"new_id\":\"f\",\"sent_at\":\"first\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"b3V0ZXI=\\\",\\\"row\\\":\\\"shop/unwrapping f\\\",\\\"broker\\\":true,\\\"undecorated\\\":true,\\\"key_confirmed\\\":true,\\\"generated_id\\\":true,\\\"inner_id\\\":\\\"f\\\",\\\"delivered_id\\\":\\\"outer\\\",\\\"probed\\\":true}\"}',NULL,NULL,NULL,1798702972718056,'accepted',0,0,NULL,NULL,NULL,NULL,NULL,NULL),
(35651584,0x73686F702F7061796F7574732028776169747320666F7220697473206E6578742074727929,0x7061796F757473,0x726573656E742C207265706C61796564,0x61636D65,NULL,NULL,0x726573656E742C207265706C61796564,'{\"sent_at\":\"first\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"cmVzZW50LCByZXBsYXllZA==\\\",\\\"row\\\":\\\"shop/payouts resent, replayed\\\",\\\"broker\\\":true,\\\"undecorated\\\":true,\\\"key_confirmed\\\":true,\\\"probed\\\":true}\"}',NULL,NULL,NULL,1798702973880462,'accepted',0,0,NULL,NULL,NULL,'the card was declined',NULL,NULL),
(36700160,0x73686F702F7061796F7574732028776169747320666F7220697473206E6578742074727929,0x7061796F757473,0x726573656E742077697468206B65792C207265706C61796564,0x61636D65,0x3131,NULL,0x726573656E742077697468206B65792C207265706C61796564,'{\"key\":\"11\",\"sent_at\":\"first\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"cmVzZW50IHdpdGgga2V5LCByZXBsYXllZA==\\\",\\\"row\\\":\\\"shop/payouts resent with key, replayed\\\",\\\"broker\\\":true,\\\"undecorated\\\":true,\\\"key_confirmed\\\":true,\\\"recompute_key\\\":true,\\\"probed\\\":true}\"}',NULL,NULL,NULL,1798702973982443,'accepted',0,0,NULL,NULL,NULL,'the card was declined',NULL,NULL);
CREATE TABLE `inbox_stored_marks` (
  `seq` bigint(20) NOT NULL,
  `canceled_at` bigint(20) DEFAULT NULL,
  `erased_at` bigint(20) DEFAULT NULL,
  PRIMARY KEY (`seq`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin;
INSERT INTO `inbox_stored_marks` VALUES
(8388608,1798702975760150,1798702975942401),
(10485760,1798702975350062,1798702975462529),
(16777216,1798702974281863,NULL),
(28311552,1798702974008790,NULL),
(29360128,1798702974906532,1798702975136424),
(32505856,1798702974551084,NULL);
CREATE TABLE `inbox_stored_numbers` (
  `id` bigint(20) NOT NULL AUTO_INCREMENT,
  `last` bigint(20) unsigned DEFAULT NULL,
  PRIMARY KEY (`id`)
) ENGINE=InnoDB AUTO_INCREMENT=36 DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
INSERT INTO `inbox_stored_numbers` VALUES
(1,0),
(2,0),
(3,0),
(4,0),
(5,0),
(6,0),
(7,0),
(8,0),
(9,0),
(10,0),
(11,0),
(12,0),
(13,0),
(14,0),
(15,0),
(16,0),
(17,0),
(18,0),
(19,0),
(20,0),
(21,0),
(22,0),
(23,0),
(24,0),
(25,0),
(26,0),
(27,0),
(28,0),
(29,0),
(30,0),
(31,0),
(32,0),
(33,0),
(34,0),
(35,0);
CREATE TABLE `outbox_messages` (
  `seq` bigint(20) NOT NULL,
  `topic` varbinary(255) NOT NULL,
  `message_id` varbinary(255) NOT NULL,
  `tenant_id` varbinary(255) NOT NULL DEFAULT '',
  `idempotency_key` varbinary(255) DEFAULT NULL,
  `ordering_key` varbinary(255) DEFAULT NULL,
  `payload` longblob NOT NULL,
  `metadata` longtext NOT NULL,
  `content_type` varbinary(255) DEFAULT NULL,
  `source` varbinary(255) DEFAULT NULL,
  `occurred_at` bigint(20) DEFAULT NULL,
  `due_at` bigint(20) NOT NULL DEFAULT timestampdiff(MICROSECOND,'1970-01-01',utc_timestamp(6)),
  `state` enum('pending','leased','forwarded','dead') NOT NULL DEFAULT 'pending',
  `attempt` int(11) NOT NULL DEFAULT 0,
  `rejections` int(11) NOT NULL DEFAULT 0,
  `lease_owner` varbinary(255) DEFAULT NULL,
  `receipt` varbinary(64) DEFAULT NULL,
  `lease_until` bigint(20) DEFAULT NULL,
  `last_error` text DEFAULT NULL,
  `finished_at` bigint(20) DEFAULT NULL,
  `lane` varbinary(255) DEFAULT NULL,
  PRIMARY KEY (`seq`),
  KEY `outbox_messages_due` (`state`,`ordering_key`,`due_at`,`seq`),
  KEY `outbox_messages_order` (`lane`,`seq`),
  KEY `outbox_messages_finished` (`state`,`finished_at`,`seq`),
  KEY `outbox_messages_listed` (`state`,`seq`),
  KEY `outbox_messages_time` (`state`,`due_at`,`seq`),
  KEY `outbox_messages_topic` (`topic`,`state`,`ordering_key`,`due_at`,`seq`),
  CONSTRAINT `outbox_messages_lane_check` CHECK (`lane` <=> if(`finished_at` is null,`ordering_key`,NULL)),
  CONSTRAINT `outbox_messages_lease_check` CHECK (`state` = 'leased' = (`receipt` is not null) and `state` = 'leased' = (`lease_until` is not null) and `state` = 'leased' = (`lease_owner` is not null)),
  CONSTRAINT `outbox_messages_finished_check` CHECK (`state` in ('forwarded','dead') = (`finished_at` is not null)),
  CONSTRAINT `outbox_messages_dead_check` CHECK (`state` <> 'dead' or `last_error` is not null)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin;
INSERT INTO `outbox_messages` VALUES
(1048578,0x696E766F69636573,0x66376466303662332D366663612D386330312D623466632D643561666565386134636438,'',NULL,NULL,0x7469636B,'{\"watermill-inbox-schedule\":\"yearly\",\"watermill-inbox-tick\":\"2023-01-01T00:00:00Z\"}',NULL,NULL,NULL,1798702955472157,'pending',0,0,NULL,NULL,NULL,NULL,NULL,NULL),
(2097152,0x7265636569707473,0x647565,'',NULL,NULL,0x647565,'{}',NULL,NULL,NULL,1798702976072234,'pending',0,0,NULL,NULL,NULL,NULL,NULL,NULL),
(3145728,0x7265636569707473,0x63616E63656C6564,'',NULL,NULL,0x63616E63656C6564,'{}',NULL,NULL,NULL,1798702976116062,'forwarded',0,0,NULL,NULL,NULL,NULL,1798702976338116,NULL),
(4194304,0x7265636569707473,0x657261736564,'',NULL,NULL,'','{}',NULL,NULL,NULL,1798702976146293,'forwarded',0,0,NULL,NULL,NULL,NULL,1798702976477948,NULL),
(5242880,0x696E766F69636573,0x706175736564,'',NULL,NULL,0x706175736564,'{}',NULL,NULL,NULL,1798702976289773,'pending',0,0,NULL,NULL,NULL,NULL,NULL,NULL);
CREATE TABLE `outbox_messages_ids` (
  `identity` varbinary(512) NOT NULL,
  `seq` bigint(20) NOT NULL,
  PRIMARY KEY (`identity`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
INSERT INTO `outbox_messages_ids` VALUES
(0x69696E766F696365730066376466303662332D366663612D386330312D623466632D643561666565386134636438,1048578),
(0x69696E766F6963657300706175736564,5242880),
(0x6972656365697074730063616E63656C6564,3145728),
(0x69726563656970747300647565,2097152),
(0x69726563656970747300657261736564,4194304);
CREATE TABLE `outbox_messages_marks` (
  `seq` bigint(20) NOT NULL,
  `canceled_at` bigint(20) DEFAULT NULL,
  `erased_at` bigint(20) DEFAULT NULL,
  PRIMARY KEY (`seq`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin;
INSERT INTO `outbox_messages_marks` VALUES
(3145728,1798702976338116,NULL),
(4194304,1798702976477948,1798702976487474);
CREATE TABLE `outbox_messages_numbers` (
  `id` bigint(20) NOT NULL AUTO_INCREMENT,
  `last` bigint(20) unsigned DEFAULT NULL,
  PRIMARY KEY (`id`)
) ENGINE=InnoDB AUTO_INCREMENT=6 DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
INSERT INTO `outbox_messages_numbers` VALUES
(1,0),
(2,0),
(3,0),
(4,0),
(5,0);
CREATE TABLE `outbox_messages_recurring` (
  `schedule` varbinary(255) NOT NULL,
  `name` varbinary(255) NOT NULL,
  `cron` text NOT NULL,
  `zone_hash` varbinary(32) NOT NULL,
  `topic_hash` varbinary(32) NOT NULL,
  `payload_hash` varbinary(32) NOT NULL,
  `since` bigint(20) DEFAULT NULL,
  PRIMARY KEY (`schedule`,`name`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin;
INSERT INTO `outbox_messages_recurring` VALUES
(0x796561726C79,0x73686F702F796561726C79,'0 0 0 1 1 *',0x6130643961376433613835613736356164633366613234633836613862343635,0x3439316461626434326230306638346531303565333061633665636238383061,0x3535613462633562653638656135633330636265346430376533626639353131,NULL),
(0x796561726C79,0x796561726C79,'0 0 0 1 1 *',0x6130643961376433613835613736356164633366613234633836613862343635,0x3439316461626434326230306638346531303565333061633665636238383061,0x3535613462633562653638656135633330636265346430376533626639353131,NULL);
CREATE TABLE `outbox_messages_schedules` (
  `name` varbinary(255) NOT NULL,
  `done_until` bigint(20) NOT NULL,
  PRIMARY KEY (`name`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin;
INSERT INTO `outbox_messages_schedules` VALUES
(0x73686F702F796561726C79,1688169600000000),
(0x796561726C79,1688169600000000);
CREATE TABLE `outbox_messages_unclassified` (
  `seq` bigint(20) NOT NULL,
  `failures` int(11) NOT NULL,
  PRIMARY KEY (`seq`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin;
