import java.sql.*;
import java.util.*;

/** Browses and queries the server of each JDBC URL as a BI tool does, and prints one line of results for each step. */
public class Client {
    public static void main(String[] urls) throws SQLException {
        for (String url : urls) {
            try (Connection connection = DriverManager.getConnection(url)) {
                browse(connection);
                query(connection);
            }
            System.out.println();
        }
    }

    static void browse(Connection connection) throws SQLException {
        DatabaseMetaData metadata = connection.getMetaData();
        String schema = connection.getSchema();
        print("server", metadata.getDatabaseMajorVersion(), schema, connection.isValid(30), connection.getTransactionIsolation());
        print("schemas", rows(metadata.getSchemas(), "TABLE_SCHEM"));
        print("tables", rows(metadata.getTables(null, schema, "%", new String[] {"TABLE", "VIEW"}), "TABLE_NAME", "TABLE_TYPE"));
        List<String> columns = rows(metadata.getColumns(null, schema, "events", "%"), "COLUMN_NAME", "DATA_TYPE", "TYPE_NAME", "ORDINAL_POSITION");
        columns.removeIf(column -> column.startsWith("_"));
        print("columns", columns);
        print("keys", rows(metadata.getPrimaryKeys(null, schema, "events"), "COLUMN_NAME"), rows(metadata.getImportedKeys(null, schema, "events"), "FK_NAME"));
        print("indexes", rows(metadata.getIndexInfo(null, schema, "events", false, true), "INDEX_NAME"));
    }

    static void query(Connection connection) throws SQLException {
        connection.setReadOnly(true);
        connection.setAutoCommit(false);
        String sql = "SELECT id, time, day, time::date AS local_day, ms, ok, body, customer FROM events"
            + " WHERE time >= ? AND ok = ? AND ms > ? AND service <> ? AND id < ? ORDER BY id";
        try (PreparedStatement statement = connection.prepareStatement(sql)) {
            // After five executions, the driver uses a named statement and binary values. A fetch size turns those off.
            for (int round = 0; round < 8; round++) {
                statement.setFetchSize(round == 0 || round == 7 ? 16 : 0);
                statement.setTimestamp(1, Timestamp.valueOf("2026-03-29 12:00:00.5"));
                statement.setBoolean(2, round % 2 == 0);
                statement.setDouble(3, 10.5);
                statement.setString(4, "mail");
                statement.setInt(5, 290 + round);
                ResultSet result = statement.executeQuery();
                print("round " + round, rows(result, "id", "time", "day", "local_day", "ms", "ok", "body", "customer"));
            }
            ResultSetMetaData columns = statement.getMetaData();
            for (int column = 1; column <= columns.getColumnCount(); column++) {
                print("result column", columns.getColumnLabel(column), columns.getColumnTypeName(column), columns.getColumnClassName(column));
            }
        }
        try (Statement statement = connection.createStatement()) {
            statement.executeQuery("SELECT missing FROM events");
        } catch (SQLException error) {
            print("error", error.getSQLState());
        }
        connection.rollback();
        print("zone", rows(connection.createStatement().executeQuery("SELECT min(time)::text AS first FROM events"), "first"));
    }

    static List<String> rows(ResultSet result, String... columns) throws SQLException {
        List<String> rows = new ArrayList<>();
        while (result.next()) {
            StringJoiner row = new StringJoiner("|");
            for (String column : columns) {
                row.add(String.valueOf(result.getObject(column)).replace("\n", "\\n"));
            }
            rows.add(row.toString());
        }
        return rows;
    }

    static void print(String step, Object... values) {
        System.out.println(step + ": " + Arrays.toString(values));
    }
}
