SELECT id, state, reason FROM orders
WHERE state IN ('pending', 'reversing') AND placed_at < datetime('now', '-1 hour')
ORDER BY placed_at LIMIT 100;
